package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/starlingmesh/starling/tests/e2e/kube/cluster/report"
	"github.com/starlingmesh/starling/tests/e2e/kube/nodes"
)

func TestANodeWithoutNetworkIsKnownDownAndComesBack(t *testing.T) {
	w, r := loaded(t, "6")
	node, there, away := w.choose()
	t.Logf("%s is cut off, with %v", node.Name, away)
	w.cutOff(r, node.Cable(), there, away, func() {
		w.await("Kubernetes has seen it, too", func() error {
			n, err := it.Admin().CoreV1().Nodes().Get(t.Context(), node.Name, metav1.GetOptions{})
			if err == nil && nodes.Ready(n) {
				err = fmt.Errorf("%s is ready", node.Name)
			}
			return err
		})
	})
}

func TestAPodWithoutNetworkIsKnownDownAndWhyAndComesBack(t *testing.T) {
	w, r := loaded(t, "6")
	shop := w.pods("app=shop")
	pod, there := shop[0], append(names(shop[1:]), "load")
	t.Logf("%s is cut off, at %s", pod.Name, pod.Spec.NodeName)
	cable, err := w.node(pod.Spec.NodeName).PodCable(t.Context(), w.sidecarPID(pod.Name))
	w.must("find the pod's cable", err)
	w.cutOff(r, cable, there, []string{pod.Name}, func() {
		out, err := w.starling("load", "members", "--why", pod.Name)
		w.must("ask why", err)
		t.Logf("the output of members --why\n%s", out)
		if !strings.Contains(out, "down") {
			t.Error("the output does not contain that the pod is down")
		}
	})
}

// cutOff disconnects the pods away from the pods there while calls are running, and connects them again. During the failure, the
// members must know that the pods are down and why, and each call must have a verdict for each pod. Afterwards, the pods must
// return with the same node IDs. meanwhile runs during the failure.
func (w *world) cutOff(r *record, cable nodes.Cable, there, away []string, meanwhile func()) {
	w.t.Helper()
	ids := w.ids("load")
	for _, p := range away { // calls omit a member that fails in its first 40 seconds, unless the caller has received a message from it
		_, err := w.starling("load", "call", p, "starling.ping", "--timeout", patience.String())
		w.must("call "+p+" directly", err)
	}
	began := time.Now()
	w.must("cut them off", cable.Cut(w.t.Context()))
	mended := false
	defer func() {
		if !mended {
			_ = cable.Mend(context.Background()) // the test has failed, but the next test needs a working network
		}
	}()
	w.await("they are known down, the others alive", func() error {
		out, err := w.members("load", "--gone")
		if err != nil {
			return err
		}
		for _, p := range away {
			if out[p] != "down" {
				return fmt.Errorf("%s is %s", p, out[p])
			}
		}
		alive := maps.Clone(out)
		maps.DeleteFunc(alive, func(_, status string) bool { return status == "down" })
		return wantAll(alive, "alive", there)
	})
	w.await("the others answer, of the cut off it is told who accused them", func() error { return r.lastKnows(there, away) })
	meanwhile()
	w.must("plug them in again", cable.Mend(w.t.Context()))
	mended = true
	w.t.Logf("they were cut off for %v", time.Since(began).Round(100*time.Millisecond))
	all := w.loadedPods()
	r.wantGood(w, "all answer again", all)
	w.awaitMembers("all know all again", all)
	after := w.ids("load")
	for _, p := range w.pods("") {
		// The kubelet restarts a sidecar if its probes fail for half a minute.
		if again := p.Status.InitContainerStatuses[0].RestartCount > 0; after[p.Name] != ids[p.Name] && !again {
			w.t.Errorf("%s has the node ID %s, want %s as before the failure", p.Name, after[p.Name], ids[p.Name])
		}
	}
	w.awaitReady()
	w.endLoad()
	r.judge("lost", "unreachable", "timed_out", "down")
}

// lastKnows returns an error unless the latest call has replies from the pods there, and the verdict down for the pods away, with
// the names of the pods that reported them.
func (r *record) lastKnows(there, away []string) error {
	calls := r.calls()
	told := map[string]report.Verdict{}
	for _, v := range calls[len(calls)-1].Verdicts {
		told[v.Name] = v
	}
	for _, p := range there {
		if !good(told[p]) {
			return fmt.Errorf("%s: %+v", p, told[p])
		}
	}
	for _, p := range away {
		accused, by, ok := strings.Cut(told[p].Reason, " by ")
		if told[p].Verdict != "down" || told[p].Executed != "no" || !ok || accused != "reported down" {
			return fmt.Errorf("%s: %+v", p, told[p])
		}
		for accuser := range strings.SplitSeq(by, ", ") {
			if !slices.Contains(there, accuser) {
				return fmt.Errorf("%s was reported down by %q, want one of %v", p, accuser, there)
			}
		}
	}
	return nil
}

// choose selects a node to disconnect. It must have pods of the shop, but not the pod that makes the calls.
func (w *world) choose() (cut *nodes.Node, there, away []string) {
	w.t.Helper()
	at := map[string][]string{}
	for _, p := range w.pods("") {
		at[p.Spec.NodeName] = append(at[p.Spec.NodeName], p.Name)
	}
	for _, n := range it.Nodes {
		if pods := at[n.Name]; cut == nil && len(pods) > 0 && !slices.Contains(pods, "load") {
			cut, away = n, pods
		} else {
			there = append(there, pods...)
		}
	}
	if cut == nil {
		w.t.Fatalf("no node can be disconnected; pods by node: %v", at)
	}
	slices.Sort(there)
	return cut, there, away
}

// node returns the node with a name.
func (w *world) node(name string) *nodes.Node {
	w.t.Helper()
	for _, n := range it.Nodes {
		if n.Name == name {
			return n
		}
	}
	w.t.Fatalf("there is no node %q", name)
	return nil
}

// sidecarPID returns the process ID of a pod's sidecar, in the namespace of the tests.
func (w *world) sidecarPID(pod string) string {
	w.t.Helper()
	for _, p := range processes(w.t) {
		if p.host == pod && p.program == "/starling" && p.args[1] == "agent" {
			return p.pid
		}
	}
	w.t.Fatalf("no sidecar runs in %s", pod)
	return ""
}

// awaitReady waits until all nodes and pods are ready, so that the next test starts with a working cluster.
func (w *world) awaitReady() {
	w.t.Helper()
	w.await("all nodes and pods are ready again", func() error {
		list, err := it.Admin().CoreV1().Nodes().List(w.t.Context(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for i := range list.Items {
			if !nodes.Ready(&list.Items[i]) {
				return fmt.Errorf("node %s is not ready", list.Items[i].Name)
			}
		}
		for _, p := range w.pods("") {
			if !isReady(&p) {
				return fmt.Errorf("pod %s is not ready", p.Name)
			}
		}
		return nil
	})
}
