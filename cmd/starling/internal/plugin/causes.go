package plugin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/starlingmesh/starling/internal/base/human"
)

// This file finds causes of failed calls that no sidecar can see. They are notes, because Starling itself works.

// applicationNotes returns a note for each group of pods whose application crashes or cannot start.
func (n *namespace) applicationNotes(pods []*corev1.Pod) (notes []*finding) {
	names := map[string][]string{} // by cause
	commands := map[string]string{}
	for _, pod := range pods {
		for _, s := range containerStatuses(pod) {
			if why, command := troubleOf(pod.Name, &s); why != "" && s.Name != sidecarName {
				why = "the container " + s.Name + " " + why
				names[why] = append(names[why], pod.Name)
				commands[why] = command
				break
			}
		}
	}
	for _, why := range slices.Sorted(maps.Keys(names)) {
		notes = append(notes, &finding{
			Ok: true, What: "every application runs",
			Saw: human.List(names[why], namedMax) + ": " + why + ", so calls can fail",
			Fix: commands[why] + n.flags(),
		})
	}
	return notes
}

// troubleOf returns why a container does not work and the command that shows the details, or empty strings.
func troubleOf(pod string, s *corev1.ContainerStatus) (why, command string) {
	logs := "kubectl logs " + pod + " -c " + s.Name
	hasFailed := func(t *corev1.ContainerStateTerminated) bool { return t != nil && t.ExitCode != 0 }
	exit := func(t *corev1.ContainerStateTerminated) string {
		return fmt.Sprintf("exited with code %d (%s)", t.ExitCode, t.Reason)
	}
	switch waiting, last := s.State.Waiting, s.LastTerminationState.Terminated; {
	case waiting != nil && waiting.Reason == "CrashLoopBackOff":
		return "keeps crashing (CrashLoopBackOff)", logs + " --previous"
	case waiting != nil && !slices.Contains([]string{"", "ContainerCreating", "PodInitializing"}, waiting.Reason):
		return "cannot start (" + waiting.Reason + ")", "kubectl describe pod " + pod
	case hasFailed(s.State.Terminated):
		return exit(s.State.Terminated), logs
	case s.State.Running != nil && !s.Ready && hasFailed(last):
		return "has not been ready since it " + exit(last), logs + " --previous"
	default:
		return "", ""
	}
}

// A controller has the fields of a workload that show whether it could create its pods.
type controller struct {
	Metadata metav1.ObjectMeta
	Spec     struct {
		Replicas int
		Template corev1.PodTemplateSpec
	}
	Status struct {
		Replicas                                       int
		DesiredNumberScheduled, CurrentNumberScheduled int // of a DaemonSet
		Conditions                                     []metav1.Condition
	}
}

// quotaNotes returns a note for each workload of a cluster whose new pods a ResourceQuota refuses. It omits those that
// the user may not read.
func (n *namespace) quotaNotes(ctx context.Context, cluster string) (notes []*finding) {
	noted := map[string]bool{} // a Deployment repeats the message of its ReplicaSet
	for _, kind := range []string{"deployment", "replicaset", "statefulset", "daemonset"} {
		var list struct{ Items []controller }
		r := n.client.Get().AbsPath("/apis/apps/v1").Resource(kind + "s")
		if kind == "replicaset" { // there are many, and they have the labels of their pods
			r = r.Param("labelSelector", clusterLabel+"="+cluster)
		}
		if err := n.send(ctx, r, &list); err != nil {
			continue
		}
		for i := range list.Items {
			c := &list.Items[i]
			if c.Spec.Template.Labels[clusterLabel] != cluster {
				continue
			}
			why := n.refusalOf(ctx, c)
			if noted[why] || (!strings.Contains(why, "exceeded quota") && !strings.Contains(why, "failed quota")) {
				continue
			}
			noted[why] = true
			notes = append(notes, &finding{
				Ok: true, What: "the quota admits all pods", Saw: kind + "/" + c.Metadata.Name + ": " + why,
				Fix: "kubectl describe resourcequota" + n.flags() + "   # the sidecar's requests and limits count too",
			})
		}
	}
	return notes
}

// refusalOf returns why a workload cannot create a pod now, or an empty string.
func (n *namespace) refusalOf(ctx context.Context, c *controller) string {
	for _, condition := range c.Status.Conditions {
		if condition.Type == "ReplicaFailure" && condition.Status == metav1.ConditionTrue {
			return condition.Message
		}
	}
	// StatefulSets and DaemonSets report it only in events, which outlast their cause.
	if c.Status.Replicas >= c.Spec.Replicas && c.Status.CurrentNumberScheduled >= c.Status.DesiredNumberScheduled {
		return ""
	}
	var events corev1.EventList
	r := n.client.Get().Resource("events").Param("fieldSelector", "involvedObject.uid="+string(c.Metadata.UID))
	if err := n.send(ctx, r, &events); err != nil {
		return ""
	}
	last := &corev1.Event{}
	for i := range events.Items {
		e := &events.Items[i]
		isCreation := e.Reason == "FailedCreate" || e.Reason == "SuccessfulCreate"
		if isCreation && !e.LastTimestamp.Before(&last.LastTimestamp) {
			last = e
		}
	}
	return last.Message
}
