package scenarios

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

const echoCall = "multicall " + nodetest.EchoMethod

// wantUnknown checks that a call without options is unknown, and that its problem has some words.
func (w world) wantUnknown(caller *nodetest.Node, words ...string) {
	w.t.Helper()
	r := caller.Multicall()
	if r.Outcome != client.OutcomeUnknown || r.Err() == nil {
		w.t.Fatalf("%s: the outcome is %s, want unknown: %+v", caller.Name, r.Outcome, r)
	}
	wantWords(w.t, "the error", r.Err().Error(), words...)
}

func TestASidecarThatStopsBeforeItsApplicationMakesCallsUnknownUntilItReturns(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		caller := w.Node(1)
		w.Node(3).Stop()
		for _, pause := range []time.Duration{0, restart.Arrival, 5 * time.Minute} {
			w.Sleep(pause)
			w.wantUnknown(caller, "node-3", "start its sidecar", "`starling forget node-3`")
		}
		wantWords(t, "the status", w.must(caller, "status"), "no answer from node-3")
		if n := strings.Count(caller.Log(), "no answer from node-3"); n != 1 {
			t.Errorf("the log names the instance %d times, want once", n)
		}

		w.Node(3).Start()
		w.awaitOutput(caller, restart.Arrival, echoCall, term.OK, "3 of 3")
	})
}

func TestASidecarThatItsApplicationNeverReachedIsNoEvidenceOfAnEnd(t *testing.T) {
	for name, end := range sidecarEnds {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 3}, func(_ *testing.T, w world) {
				n := w.Node(3)
				n.App().Pause()
				end(n)
				for range 2 {
					n.Start()
					w.Sleep(time.Minute)
					n.Stop()
					w.Sleep(restart.Arrival)
					w.wantUnknown(w.Node(1), "`starling forget node-3`")
				}

				n.Start() // its file names no method by now
				n.App().Resume()
				w.awaitOutput(w.Node(1), restart.Arrival, echoCall, term.OK, "3 of 3")
				n.App().Kill()
				w.Sleep(time.Second)
				n.Stop()
				w.Sleep(restart.Arrival)
				w.must(w.Node(1), echoCall)
			})
		})
	}
}

func TestACallThatDoesNotNeedAnAbsentInstanceSucceeds(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		check(t, w.Node(2).App().JoinGroup(t.Context(), "near"))
		w.Node(3).Stop()
		w.Sleep(restart.Arrival)

		for _, flags := range []string{"--group near", "--sample 2", "--min-replies 2", "--node node-2"} {
			w.must(w.Node(1), echoCall+" "+flags)
		}
	})
}

func TestAScaleInThatStopsTheApplicationFirstFailsNoCall(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(_ *testing.T, w world) {
		w.Node(3).App().Kill()
		w.Go(func() {
			w.Sleep(time.Second)
			w.Node(3).Stop()
		})

		w.must(w.Node(1), echoCall) // the sidecar keeps it until it stops
		w.Sleep(2 * protocol.RecentlyDown)
		w.must(w.Node(1), echoCall)
	})
}

func TestTheRemedyForTheOnlyPeerWorksAsPrinted(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(_ *testing.T, w world) {
		w.Node(2).Kill()
		w.Sleep(2 * protocol.RecentlyDown)
		w.wantUnknown(w.Node(1), "`starling forget --force node-2`")

		w.must(w.Node(1), "forget --force node-2")
		w.awaitOutput(w.Node(1), restart.Arrival, echoCall, term.OK, "1 of 1")
	})
}

func TestRequireServingIgnoresAMemberThatNeverServed(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(_ *testing.T, w world) {
		for _, n := range w.Except(w.Node(3)) {
			n.Connect(client.Options{}).ServeDefaults()
		}
		w.Node(3).Kill()
		w.Sleep(2 * protocol.RecentlyDown)

		w.must(w.Node(1), echoCall+" --require serving")
		w.wantUnknown(w.Node(1), "node-3")
	})
}

func TestACallWaitsForAnApplicationThatRestartsButNotForADeadOne(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		const timeout = 5 * time.Second
		w.Node(2).App().Kill()
		next := make(chan *nodetest.App, 1)
		w.Go(func() {
			w.Sleep(2 * time.Second)
			app := w.Node(2).Connect(client.Options{})
			app.Serve(nodetest.EchoMethod, nodetest.Echo)
			next <- app
		})
		wantWords(t, "the call", w.must(w.Node(1), echoCall), "2 of 2", "waited 2.0s for node-2")

		(<-next).Kill()
		w.Sleep(timeout)
		if r := w.Node(1).Multicall(); r.Outcome != client.OutcomeSome || r.Summary.Elapsed > restart.Notice {
			t.Errorf("a timeout after the crash, want a failure at once: %+v", r)
		}
	})
}

// afterJointRestart restarts all sidecars but the last one, whose application goes on.
func afterJointRestart(t *testing.T, test func(t *testing.T, w world, absent *nodetest.Node)) {
	t.Helper()
	inCluster(t, nodetest.Options{Nodes: 4}, func(t *testing.T, w world) {
		absent := w.Node(4)
		each(w.Nodes(), (*nodetest.Node).Stop)
		each(w.Except(absent), (*nodetest.Node).Start)
		w.Sleep(protocol.RecentlyDown)
		w.wantUnknown(w.Node(1), "`starling forget --force node-4`")
		test(t, w, absent)
	})
}

func TestForgetOnAnyNodeEndsTheWaitForAnInstanceAfterAJointRestart(t *testing.T) {
	afterJointRestart(t, func(t *testing.T, w world, absent *nodetest.Node) {
		newcomer := w.Add("newcomer")
		newcomer.Start()
		w.Sleep(restart.Arrival)
		if said, code := w.run(newcomer, `multicall starling.forget ["node-4"]`); code == term.OK {
			t.Errorf("an application has made the nodes forget a member: %s", said)
		}

		wantWords(t, "forget", w.must(newcomer, "forget --force node-4"), "node-4")
		for _, n := range w.Except(absent) {
			w.must(n, echoCall)
		}
	})
}

func TestAnInstanceThatReturnsLateFromAJointRestartCanEndLikeAnyOther(t *testing.T) {
	afterJointRestart(t, func(_ *testing.T, w world, absent *nodetest.Node) {
		absent.Start()
		w.awaitOutput(w.Node(1), time.Minute, echoCall, term.OK, "4 of 4")
		absent.Kill()
		w.Sleep(crashIsDown)
		w.must(w.Node(2), "forget node-4")

		w.awaitOutput(w.Node(1), spread, echoCall, term.OK, "3 of 3")
	})
}

func TestAnotherJointRestartDoesNotHideAnAbsentInstance(t *testing.T) {
	afterJointRestart(t, func(_ *testing.T, w world, absent *nodetest.Node) {
		each(w.Except(absent), (*nodetest.Node).Stop)
		each(w.Except(absent), (*nodetest.Node).Start)
		w.Sleep(protocol.RecentlyDown)

		w.wantUnknown(w.Node(1), "node-4")
	})
}

func TestANewMemberAtItsAddressReplacesAnInstanceAfterAJointRestart(t *testing.T) {
	afterJointRestart(t, func(_ *testing.T, w world, absent *nodetest.Node) {
		w.AddAt("successor", netip.MustParseAddrPort(absent.Address()).Addr()).Start()

		w.awaitOutput(w.Node(1), time.Minute, echoCall, term.OK, "4 of 4")
	})
}

func TestADrainedInstanceCountsOnlyUntilItsApplicationExits(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(_ *testing.T, w world) {
		w.must(w.Node(3), "drain")
		w.awaitOutput(w.Node(1), time.Second, echoCall, term.Partial, "draining")

		w.Node(3).App().Kill()
		w.Sleep(spread)
		w.awaitOutput(w.Node(1), time.Second, echoCall, term.OK, "1 does not count")
	})
}
