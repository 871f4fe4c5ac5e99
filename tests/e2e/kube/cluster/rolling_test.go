package cluster

import (
	"slices"
	"testing"
	"time"

	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/errors"
)

// apartMost is the maximum time in which the reported links may not connect all nodes. The nodes report their links at different
// times, twice per second, so the combined reports can be inconsistent for a while.
const apartMost = 5 * time.Second

// loaded installs the example chart with this number of pods, and one more pod that calls all nodes repeatedly.
func loaded(t *testing.T, replicas string, set ...string) (*world, *record) {
	t.Helper()
	w, r := newWorld(t), newRecord(t)
	w.installChart("shop", w.shop(), append(set, "replicas="+replicas, "load=true", "reportURL="+r.url)...)
	r.wantGood(w, "all answer", w.loadedPods())
	r.forgetApart()
	return w, r
}

// loadedPods returns the pods of the shop and the pod that makes the calls.
func (w *world) loadedPods() []string { return append(names(w.pods("app=shop")), "load") }

// endLoad deletes the pod that makes the calls. It returns after the last call was reported.
func (w *world) endLoad() {
	w.t.Helper()
	w.kubectl("delete", "pod", "load")
}

func TestARollingRestartUnderLoadLosesNothing(t *testing.T) {
	w, r := loaded(t, "10")
	sidecar, app := w.uids(names(w.pods("app=shop"))[0])
	t.Logf("the sidecar runs as user %s, the application as user %s", sidecar, app)
	if sidecar == app || app != "10001" {
		t.Error("want different users, because the test checks that they can share the socket")
	}
	w.restart(r)
}

// Without native sidecars, Kubernetes stops all containers of a pod at the same time. `starling drain --wait` keeps the sidecar
// running until the application has ended.
func TestARollingRestartOfPlainContainersLosesNothing(t *testing.T) {
	w, r := loaded(t, "5", "starling.sidecar.native=false")
	pods := w.pods("app=shop")
	for _, p := range pods {
		if len(p.Spec.InitContainers) != 0 || len(p.Spec.Containers) != 2 {
			t.Fatalf("%s has %d init containers and %d others, want 0 and 2", p.Name, len(p.Spec.InitContainers), len(p.Spec.Containers))
		}
	}
	answered := w.slow(r, pods[0].Name, "8s") // longer than a stopping sidecar waits for running requests
	w.kubectl("delete", "pod", pods[0].Name, "--wait=false")
	answered()
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	w.restart(r)
}

// slow calls a method that takes some seconds, and returns when the handler runs. answered ends the test if the call fails.
func (w *world) slow(r *record, pod, takes string) (answered func()) {
	w.t.Helper()
	type answer struct {
		out string
		err error
	}
	slow := make(chan answer, 1)
	go func() {
		out, err := w.starling("load", "call", pod, "shop.slow", takes, "--timeout", "20s")
		slow <- answer{out, err}
	}()
	w.await("the slow call has begun", func() error { return r.hasRun(takes) })
	began := time.Now()
	return func() {
		w.t.Helper()
		a := <-slow
		w.t.Logf("the slow call ended %v after its start was detected: %s", time.Since(began).Round(10*time.Millisecond), a.out)
		w.must("the slow call", a.err)
	}
}

// restart makes a rolling restart of the shop while calls are running.
func (w *world) restart(r *record) {
	w.t.Helper()
	before := names(w.pods("app=shop"))
	began := time.Now()
	w.kubectl("rollout", "restart", "deployment/shop")
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	w.t.Logf("rolling restart of %d pods: %v", len(before), time.Since(began).Round(100*time.Millisecond))
	w.await("the old pods are gone", func() error {
		_, err := w.tryKubectl(append([]string{"wait", "--for=delete", "--timeout=1s", "pod"}, before...)...)
		return err
	})
	after := w.loadedPods()
	for _, p := range before {
		if slices.Contains(after, p) {
			w.t.Errorf("%s was not replaced", p)
		}
	}
	r.wantGood(w, "all new ones answer, and nobody else is asked", after)
	gone, err := w.members("load", "--gone")
	w.must("ask for the members", err)
	for _, p := range before {
		if gone[p] != "left" {
			w.t.Errorf("%s has the status %q, want left", p, gone[p])
		}
	}
	w.endLoad()
	r.judge()
	if r.apart > apartMost {
		w.t.Errorf("the links did not connect all nodes for %v", r.apart)
	}
}

func TestAnEvictionRespectsTheDrain(t *testing.T) {
	w, r := loaded(t, "3")
	pods := names(w.pods("app=shop"))
	evicted := pods[0]
	answered := w.slow(r, evicted, "4s")
	w.must("evict a pod", w.evict(evicted))
	// The PodDisruptionBudget of the chart allows one eviction at a time.
	if err := w.evict(pods[1]); !errors.IsTooManyRequests(err) {
		t.Errorf("a second eviction at the same time: %v, want a rejection", err)
	}
	answered()
	w.await("the evicted pod is gone", func() error {
		_, err := w.tryKubectl("wait", "--for=delete", "--timeout=1s", "pod/"+evicted)
		return err
	})
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	r.wantGood(w, "all answer again", w.loadedPods())
	gone, err := w.members("load", "--gone")
	w.must("ask for the members", err)
	if gone[evicted] != "left" {
		t.Errorf("%s has the status %q, want left", evicted, gone[evicted])
	}
	w.endLoad()
	r.judge()
}

// evict requests an eviction, like `kubectl drain`.
func (w *world) evict(pod string) error {
	return it.Admin().PolicyV1().Evictions(w.ns).Evict(w.t.Context(), &policyv1.Eviction{Name: pod, Namespace: w.ns})
}
