package cluster

import (
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/tests/e2e/kube/cluster/report"
)

func TestAPodKilledByForceIsKnownDownAndReplaced(t *testing.T) {
	w, r := loaded(t, "6")
	victim := names(w.pods("app=shop"))[0]
	ids := w.ids("load")
	w.kill(victim)
	began := time.Now()
	w.kubectl("delete", "pod", victim, "--grace-period=0", "--force", "--wait=false")
	w.await("it is known down", func() error {
		out, err := w.starling("load", "members", "--gone")
		if err != nil {
			return err
		}
		// Until Kubernetes has deleted the pod, a restarted sidecar can have the same name with another ID.
		if status := table(out, "ID", "STATUS")[ids[victim]]; status != "down" {
			return fmt.Errorf("%s is %q", victim, status)
		}
		return nil
	})
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	t.Logf("replaced after %v", time.Since(began).Round(100*time.Millisecond))
	r.wantGood(w, "all answer again", w.loadedPods())
	w.endLoad()
	r.judge("lost")
}

// kill sends SIGKILL to all processes in a pod.
func (w *world) kill(pod string) {
	w.t.Helper()
	killed := 0
	for _, p := range processes(w.t) {
		if p.host != pod {
			continue
		}
		pid, err := strconv.Atoi(p.pid)
		w.must("read a process ID", err)
		if syscall.Kill(pid, syscall.SIGKILL) == nil {
			killed++
		}
	}
	if killed < 2 {
		w.t.Fatalf("%d processes of %s were killed, want the sidecar and the application", killed, pod)
	}
}

// ids returns the node IDs that the sidecar of a pod knows, by node name.
func (w *world) ids(pod string) map[string]string {
	w.t.Helper()
	out, err := w.starling(pod, "members")
	w.must("ask for the members", err)
	return table(out, "NAME", "ID")
}

func TestAnAPIServerStoppedForAMinuteLosesNobody(t *testing.T) {
	w, r := loaded(t, "6")
	pods := w.loadedPods()
	const stopped = time.Minute
	from := time.Now()
	it.APIServer.Pause()
	timer := time.NewTimer(stopped)
	defer timer.Stop()
	<-timer.C
	it.APIServer.Resume()
	w.await("the API server answers", func() error { return it.APIServes(t.Context()) })
	calls := slices.DeleteFunc(r.calls(), func(a report.Asked) bool { return a.At.Before(from) })
	w.endLoad()
	bad := 0
	for _, a := range calls {
		if err := wantAnswered(a, pods); err != nil {
			if bad++; bad < 5 {
				t.Errorf("%s: %v", a.Call, err)
			}
		}
	}
	t.Logf("%d calls during %v without the API server, %d of them without replies from all %d pods", len(calls), stopped, bad, len(pods))
	r.judge()
	// The sidecars must also discover new pods.
	w.kubectl("scale", "deployment/shop", "--replicas=7")
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	all := names(w.pods("app=shop"))
	w.awaitMembers("a new pod is a member", all)
	w.awaitReady()
}
