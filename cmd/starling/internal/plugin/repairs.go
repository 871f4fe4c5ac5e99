package plugin

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/starlingmesh/starling/internal/base/human"
)

// repairs writes the commands that repair the pods of a release.
type repairs struct {
	namespace *namespace
	release   *release
	known     map[workload]*workloadSpec
}

// replace returns the command that replaces a pod by one with the sidecar of the release.
func (r *repairs) replace(ctx context.Context, pod *corev1.Pod) string {
	flags, owner := r.namespace.flags(), metav1.GetControllerOf(pod)
	w, isWorkload := workloadOf(pod)
	switch {
	case owner == nil:
		return fmt.Sprintf("kubectl get pod %s -o yaml%s | %s | kubectl replace --force -f -%[2]s",
			pod.Name, flags, r.inject("-f -"))
	case !isWorkload && r.release.autoInjects(pod) && pod.Labels[clusterLabel] == r.release.Name:
		return r.restart(pod)
	case !isWorkload:
		return fmt.Sprintf("%s | kubectl replace --force -f -%s   # FILE has the manifest of %s/%s",
			r.inject("-f FILE"), flags, owner.Kind, owner.Name)
	}
	return r.update(w, r.specOf(ctx, w), pod)
}

// specOf reads a workload once.
func (r *repairs) specOf(ctx context.Context, w workload) *workloadSpec {
	if r.known == nil {
		r.known = map[workload]*workloadSpec{}
	}
	if r.known[w] == nil {
		var object struct{ Spec workloadSpec }
		if err := r.namespace.send(ctx, w.in(r.namespace.client.Get()), &object); err != nil {
			object.Spec.unknown = true
		}
		r.known[w] = &object.Spec
	}
	return r.known[w]
}

type workloadSpec struct {
	Template       corev1.PodTemplateSpec
	UpdateStrategy struct{ Type string }
	unknown        bool // the user may not read it
}

// update returns the command that gives the pods of a workload the sidecar of the release.
func (r *repairs) update(w workload, spec *workloadSpec, pod *corev1.Pod) string {
	check, _ := r.release.compare(&spec.Template)
	labeled := pod.Labels[clusterLabel] == r.release.Name || spec.Template.Labels[clusterLabel] == r.release.Name
	automatic := check == hasSidecar && r.release.autoInjects(pod)
	switch {
	case spec.unknown, !labeled, check != "" && !automatic:
		return r.inject(w.String())
	case spec.UpdateStrategy.Type == "OnDelete":
		return "kubectl delete pod " + pod.Name + r.namespace.flags()
	case automatic:
		return r.restart(pod)
	default:
		return "kubectl rollout status " + w.String() + r.namespace.flags() + "   # the rollout has not finished"
	}
}

// restart returns the command that replaces a pod by one from the same template.
func (r *repairs) restart(pod *corev1.Pod) string {
	flags := r.namespace.flags()
	if w, ok := workloadOf(pod); ok {
		return "kubectl rollout restart " + w.String() + flags
	}
	if metav1.GetControllerOf(pod) == nil {
		return fmt.Sprintf("kubectl get pod %s -o yaml%s | kubectl replace --force -f -%[2]s", pod.Name, flags)
	}
	return "kubectl delete pod " + pod.Name + flags
}

func (r *repairs) inject(what string) string {
	return "kubectl starling inject " + what + " --release " + r.release.Name + r.namespace.flags()
}

// explain returns why the sidecar of a pod is not ready, and the command that shows the details.
func (r *repairs) explain(pod *corev1.Pod) (why, command string) {
	s, flags := sidecarStatus(pod), r.namespace.flags()
	switch last := cmp.Or(s.State.Terminated, s.LastTerminationState.Terminated); {
	case s.State.Running != nil:
		return "running, but not ready", "kubectl starling check --pod " + pod.Name + flags
	case last != nil:
		why = fmt.Sprintf("exited with code %d (%s)", last.ExitCode, last.Reason)
		return why, "kubectl logs " + pod.Name + " -c " + sidecarName + flags
	case s.State.Waiting != nil:
		return "not started (" + s.State.Waiting.Reason + ")", "kubectl describe pod " + pod.Name + flags
	default:
		return "not started", "kubectl describe pod " + pod.Name + flags
	}
}

// workloadOf returns the workload that has created a pod.
func workloadOf(pod *corev1.Pod) (workload, bool) {
	owner := metav1.GetControllerOf(pod)
	if owner == nil || owner.APIVersion != "apps/v1" {
		return workload{}, false
	}
	// A Deployment names its ReplicaSets after itself and the hash of the template.
	name, ofDeployment := strings.CutSuffix(owner.Name, "-"+pod.Labels["pod-template-hash"])
	if owner.Kind == "ReplicaSet" && ofDeployment {
		return workload{"deployment", name}, true
	}
	return parseWorkload(owner.Kind + "/" + owner.Name)
}

// flags returns the flags with which another command uses the same namespace and user, each after a space. It omits
// secrets, because users share the output.
func (n *namespace) flags() string {
	words := []string{"", "-n", human.ShellWord(n.name)}
	omitted := []string{"namespace", "release", "token", "password", "v"}
	n.root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed || slices.Contains(omitted, f.Name) {
			return
		}
		values, separator := []string{f.Value.String()}, " "
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		if f.NoOptDefVal != "" {
			separator = "="
		}
		for _, value := range values {
			if address, err := url.Parse(value); err == nil && address.User != nil { // of a server or a proxy
				value = address.Redacted()
			}
			words = append(words, "--"+f.Name+separator+human.ShellWord(value))
		}
	})
	return strings.Join(words, " ")
}
