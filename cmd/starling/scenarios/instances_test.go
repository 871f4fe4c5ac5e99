package scenarios

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestEachInterfaceNamesAReadyPodWithoutASidecar(t *testing.T) {
	quick.SkipHeavy(t)
	onKubernetes(t, "cart-1 cart-2 pay-1", func(t *testing.T, k *kube) {
		k.want("multicall clear", 0, "3 of 3 replied")
		bare := k.deployBare("cart-3")
		k.report(k.pods["pay-1"], "terminating") // the numbers of members and of ready pods are now equal
		k.Sleep(2 * time.Second)
		const reason = "no sidecar answers"
		k.want("multicall clear", 3, "cart-3 unreachable no not_sent", reason)
		k.want("multicall clear --stream", 3, "cart-3 unreachable no")
		k.want("multicall clear --batch 1", 3, "cart-3 unreachable no", "pay-1 replied yes")
		k.want("abcast clear --confirm handler", 3, "cart-3 unreachable no")
		k.want("members", 0, "missing: cart-3 (serving)", reason)
		k.awaitFinding(k.Node(1), 2*time.Second, "every instance is a member", "cart-3", reason)
		k.wantStatus("", 502, `"name":"cart-3"`, `"outcome":"some"`, `"state":"terminating"`)
		r, err := k.Node(1).Client().Multicall(t.Context(), "clear", client.Text(""), client.RetryIfNotExecuted())
		check(t, err)
		if failed := r.Failed(); r.Outcome != client.OutcomeSome || len(failed) != 1 || failed[0].Name != "cart-3" {
			t.Errorf("the library has the outcome %s with %+v", r.Outcome, failed)
		}

		k.want("multicall clear --workload pay", 0, "1 of 1 replied")
		k.want("multicall clear --label app=pay", 0, "1 of 1 replied")
		k.want("multicall clear --workload statefulset/cart", 3, "2 of 3 replied")
		k.want("multicall clear --workload crat", 4, "no node was called")
		k.want("multicall clear --require ready", 2, "members, serving or all")

		k.setAway(true)
		k.Sleep(time.Minute)
		k.want("multicall clear", 3, "cart-3", "the list of instances is at least 60s old")
		k.setAway(false)
		k.remove(bare)
		k.want("multicall clear", 0)
	})
}

func TestAPodThatJoinsWithinTheTimeoutIsCalledOnce(t *testing.T) {
	onKubernetes(t, "cart-1 cart-2", func(t *testing.T, k *kube) {
		late, began := k.deployBare("cart-3"), time.Now()
		done := make(chan struct{})
		go func() {
			defer close(done)
			k.want("multicall clear x --timeout 1m", 0, "cart-3 replied", "3 of 3 replied")
		}()
		k.Sleep(time.Second)
		if k.runs(k.pods["cart-2"], "x") != 1 {
			t.Error("a healthy pod waits for the missing one")
		}
		late.Start()
		<-done
		for _, p := range k.pods {
			if n := k.runs(p, "x"); n != 1 || time.Since(began) > time.Second+restartCounts+100*nodetest.Latency {
				t.Errorf("%s ran the call %d times, after %v", p.Name, n, time.Since(began))
			}
		}
	})
}

func TestAReadyPodHasAResultHoweverLongItIsDown(t *testing.T) {
	quick.SkipHeavy(t)
	onKubernetes(t, "cart-1 cart-2 cart-3", func(_ *testing.T, k *kube) {
		k.Partition(k.Node(3))
		k.Sleep(10 * time.Minute)
		k.want("multicall clear --require serving", 3, "cart-3 down no not_sent 0s down for 9m5")
	})
}

func TestOnlyTheFirstCallWaitsForAMissingPod(t *testing.T) {
	quick.SkipHeavy(t)
	onKubernetes(t, "cart-1 cart-2", func(t *testing.T, k *kube) {
		bare := k.deployBare("cart-0")
		wantWait := func(options string, waits bool) {
			t.Helper()
			began := time.Now()
			k.want("multicall clear "+options, 3, "cart-0 ", "2 of 3 replied")
			if took := time.Since(began); took > time.Second != waits {
				t.Errorf("a call with %q took %v", options, took)
			}
		}
		wantWait("", true)
		wantWait("", false)
		wantWait("--timeout 2s --batch 1", false)
		wantWait("--timeout 10s", true)
		wantWait("--timeout 10s --require serving", false)
		wantWait("--require all", true)

		bare.Start()
		k.Sleep(restartCounts)
		bare.Stop()
		k.Sleep(spread)
		wantWait("", true)
		wantWait("", false)
	})
}

func TestAFormerMemberThatIsNotReadyIsExcusedOnlyOnRequest(t *testing.T) {
	quick.SkipHeavy(t)
	onKubernetes(t, "cart-1 cart-2 cart-0", func(t *testing.T, k *kube) {
		k.Partition(k.Node(3))
		k.report(k.pods["cart-0"], "starting")
		k.Sleep(2 * time.Minute)
		k.Node(1).Restart() // it has never seen the pod as a member
		k.Sleep(30 * time.Second)
		began := time.Now()
		k.want("multicall clear --batch 1 --pause 10s --require serving", 0, "cart-0 down no",
			"2 of 3 replied, 1 does not count")
		if took := time.Since(began); took > 11*time.Second {
			t.Errorf("two batches with one pause took %v", took)
		}
		k.want("multicall clear", 3, "cart-0 down no")
		k.want("multicall clear --require all", 3, "cart-0 down no")
	})
}

func TestASidecarThatHasNoListCannotKnowTheOutcome(t *testing.T) {
	onKubernetes(t, "cart-1 cart-2", func(_ *testing.T, k *kube) {
		k.setAway(true)
		k.Node(1).Restart()
		k.Sleep(30 * time.Second) // the other node finds it
		k.want("multicall clear", 3, "2 of 2 replied", "has not listed the instances yet")
		k.wantStatus("", 503, `"outcome":"unknown"`)
	})
}

func TestAPodWithoutTheRouteOfItsWorkloadFails(t *testing.T) {
	onKubernetes(t, "cart-1", func(_ *testing.T, k *kube) {
		k.routes = func(string) string { return "[]" }
		k.deploy("pay-1")
		k.deployBare("pay-2")
		k.wantStatus("", 200, `"asked":1`)
		k.deploy("cart-2")
		k.wantStatus("starling-output=table", 502, "cart-2 no_handler no")
		k.wantStatus("starling-workload=pay&starling-output=table", 502, "pay-1 no_handler no", "pay-2 unreachable no")
		k.wantStatus("starling-workload=cart&starling-serving=clear", 200)
	})
}

func TestADeploymentIsNoFailure(t *testing.T) {
	quick.SkipHeavy(t)
	onKubernetes(t, "cart-1 cart-2", func(t *testing.T, k *kube) {
		starting := k.create("cart-0")
		k.Sleep(time.Second)
		k.want("multicall clear", 0, "2 of 2 replied")
		k.want("multicall clear --require all", 3, "cart-0 unreachable no")
		k.want("multicall clear --require serving", 0, "(not ready, does not count)")
		k.want("members", 0, "missing: cart-0 (not ready)")
		k.want("multicall clear --require serving -o json", 0, `"state": "starting"`)

		starting.Start()
		k.Sleep(2 * time.Second)
		k.want("multicall clear", 3, "cart-0 no_handler no")
		k.want("multicall clear --require serving --batch 1", 0, "2 of 3 replied, 1 does not count")
		k.wantStatus("", 502)
		k.wantStatus("starling-require=serving", 200, `"excused":true`)
		k.routes = func(string) string { return strings.Replace(clearRoute, "}", ", require: serving}", 1) }
		k.Node(2).Reconfigure()
		k.Sleep(3 * time.Second)
		k.wantStatus("", 200)
		k.wantStatus("starling-require=members", 502)
		k.serve(starting)
		k.report(starting, "ready")

		old := k.pods["cart-2"]
		k.must(old.Node, "drain --terminating")
		k.Sleep(spread)
		k.want("multicall clear x --require members", 0, "(terminating)", "3 of 3 replied")
		if k.runs(old, "x") != 1 {
			t.Error("a terminating pod that still serves users missed a call")
		}
		old.app.Kill()
		k.want("multicall clear --require members --batch 1", 0, "(terminating, does not count)")

		k.must(old.Node, "drain --undo")
		k.must(old.Node, "drain")
		k.serve(old)
		k.Sleep(spread)
		k.want("multicall clear", 3, "cart-2 rejected no")
	})
}

func TestARollingCallHasOneResultForANodeThatRestarts(t *testing.T) {
	quick.SkipHeavy(t)
	for _, restarted := range []string{"cart-2", "cart-3"} { // after its batch, and before it
		onKubernetes(t, "pay-1 cart-2 cart-3", func(t *testing.T, k *kube) {
			done := make(chan string)
			go func() { done <- k.want("multicall clear x --workload cart --batch 1 --pause 8s", 0, "2 of 2 replied") }()
			k.Sleep(time.Second)
			k.pods[restarted].Stop()
			k.pods[restarted].Start()
			if said := <-done; strings.Count(said, restarted) != 1 || k.runs(k.pods[restarted], "x") != 1 {
				t.Errorf("%s ran the call %d times: %s", restarted, k.runs(k.pods[restarted], "x"), said)
			}
		})
	}
}

// listInFile writes a complete list for a node, and returns a configuration that reads it only if there is a reason.
func listInFile(n *nodetest.Node, lines ...string) string {
	path := n.WriteFile("peers", strings.Join(lines, "\n"))
	return "discovery: {sources: [{kind: file, format: list, refresh: 1h, path: '" + path + "'}]}"
}

func TestAMemberThatTheListLacksCausesAQuery(t *testing.T) {
	quick.SkipHeavy(t)
	for name, first := range map[string]string{"old list": "10.0.0.1:7827", "failing source": "\x00"} {
		t.Run(name, func(t *testing.T) {
			all := []string{"10.0.0.1:7827", "10.0.0.2:7827", "10.0.0.9:7827"}
			list := func(n *nodetest.Node) string {
				if n.Name == "node-1" {
					return listInFile(n, first)
				}
				return listInFile(n, all...)
			}
			synctest.Test(t, func(t *testing.T) {
				w := world{nodetest.New(t, nodetest.Options{Nodes: 2, ConfigOf: list}), t}
				w.Node(1).Start()
				w.Sleep(5 * time.Minute)
				listInFile(w.Node(1), all...)
				w.Node(2).Start()
				w.awaitOutput(w.Node(1), 1500*time.Millisecond, "members", 0, "missing: 10.0.0.9:7827")
			})
		})
	}
}

func TestALostPodOfAWorkloadWithoutTheRouteFailsNoRequest(t *testing.T) {
	quick.SkipHeavy(t)
	onKubernetes(t, "cart-1 cart-2", func(_ *testing.T, k *kube) {
		k.routes = func(string) string { return "[]" }
		k.deploy("pay-1")
		lost := k.deploy("pay-2")
		k.Partition(lost.Node)
		k.Sleep(20 * time.Second)
		k.wantStatus("", 200, `"asked":2`)
	})
}
