package plugin

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func (c *cluster) wantNone(out string, words ...string) {
	c.t.Helper()
	for _, word := range words {
		if strings.Contains(out, word) {
			c.t.Errorf("%q is in:\n%s", word, out)
		}
	}
}

func TestAnApplicationThatDoesNotRunGetsANote(t *testing.T) {
	c := &cluster{t: t, outputs: map[string]string{"check": "{}"}}
	reasons := map[string]string{"cart-1": "CrashLoopBackOff", "cart-2": "ErrImagePull", "cart-3": "PodInitializing"}
	for name, reason := range reasons {
		c.add(name, "a", notReady, appNotReady, func(pod *corev1.Pod) {
			pod.Status.ContainerStatuses[0].State.Waiting = &corev1.ContainerStateWaiting{Reason: reason}
		})
	}
	out := c.wantOutput("check", "kubectl logs cart-1 -c app --previous -n shop",
		"cart-2: the container app cannot start")
	c.wantNone(out, "cart-3", "Error", "quota", "forbidden")
}

func TestPodsThatAQuotaRefusesGetANote(t *testing.T) {
	list := func(name, cluster, status string) string {
		return `{"items": [{"metadata": {"name": "` + name + `"}, "status": ` + status + `,
			"spec": {"replicas": 2, "template": {"metadata": {"labels": {"` + clusterLabel + `": "` + cluster + `"}}}}}]}`
	}
	const refused = `{"conditions": [{"type": "ReplicaFailure", "status": "True", "message": "exceeded quota: cpu"}]}`
	c := &cluster{t: t, outputs: map[string]string{"check": "{}"}, lists: map[string]string{
		"deployments": list("cart", "starling", refused), "replicasets": list("cart-h", "starling", refused),
		"statefulsets": list("db", "starling", `{"replicas": 1}`), "daemonsets": list("logs", "other", "{}"),
		"events": `{"items": [{"reason": "FailedCreate", "message": "failed quota: memory"}]}`,
	}}
	c.wantOutput("check", "no pod has the label", "deployment/cart: exceeded quota: cpu")
	c.add("cart-1", "a")
	c.wantNone(c.wantOutput("check", "statefulset/db: failed quota: memory"), "cart-h", "Error")
	c.lists["statefulsets"] = list("db", "starling", `{"replicas": 2}`)
	c.wantNone(c.run("check"), "memory")
}

func TestALostNodeIsOneFinding(t *testing.T) {
	c := &cluster{t: t, nodes: map[string]string{"lost": "Unknown"}, outputs: map[string]string{
		"check": `{"data": [
			{"what": "every instance is a member", "saw": "cart-1 (serving): down", "fix": "read the log of its sidecar",
				"nodes": ["cart-1"]},
			{"what": "the node reaches a majority of the members", "fix": "run starling forget --force"},
			{"what": "every sidecar replies to a ping", "saw": "2 of 4 replied, but not cart-1, cart-2", "fix": "ping",
				"nodes": ["cart-1", "cart-2"]}]}`,
		"multicall": `{"data": {"verdicts": [
			{"name": "cart-10", "payload": {"json": {"problems": ["recovery: cart-1 is down"],
				"causes": {"recovery: cart-1 is down": {"check": "recovery", "nodes": ["cart-1"]}}}}}]}}`,
		"members": `{"data": {"members": [{"name": "cart-1", "status": "down"}]}}`,
	}}
	c.add("cart-1", "lost", notReady)
	c.add("cart-2", "lost", notReady)
	c.add("cart-10", "a")
	c.add("cart-11", "a")
	if out := c.wantOutput("check", "on the node lost", "no majority"); strings.Count(out, "hint:") != 1 {
		t.Errorf("got %s", out)
	}
	c.wantNone(c.wantOutput("check -o json", "every instance is a member", othersPass, "still lists cart-1"), "--force")

	c.outputs["multicall"] = strings.Replace(c.outputs["multicall"], `down"`, `down", "cpu: throttled"`, 1)
	c.outputs["check"] = strings.ReplaceAll(c.outputs["check"], "cart-2", "cart-10")
	c.wantOutput("check", "cart-10: cpu: throttled", "but not cart-1, cart-10")

	c.pods = c.pods[2:]
	c.wantOutput("check", "forget --force")
}

func TestTheHintForADrainNamesThePodThatDrains(t *testing.T) {
	c := &cluster{t: t, outputs: map[string]string{
		"multicall": "{}",
		"check": `{"data": [{"ok": true, "cause": "drained", "nodes": ["cart-2"], "fix": "` +
			"run `starling drain --undo`" + `"}]}`,
	}}
	c.add("cart-1", "a")
	c.add("cart-2", "a")
	c.wantOutput("check --pod cart-1", "drain --undo --pod cart-2")
}

func TestASourceThatFailsInAnotherPodFailsTheCheck(t *testing.T) {
	c := &cluster{t: t, outputs: map[string]string{
		"check": "{}",
		"multicall": `{"data": {"verdicts": [
			{"name": "cart-2", "payload": {"json": {"failing_sources": ["kubernetes"]}}}]}}`,
	}}
	c.add("cart-1", "a")
	c.add("cart-2", "a")
	c.wantOutput("check --pod cart-1", "cart-2: discovery: the source kubernetes fails", "check --pod cart-2")
}
