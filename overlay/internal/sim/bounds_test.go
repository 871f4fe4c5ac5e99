package sim

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// These tests check time limits. The time is simulated, so the results do not depend on the machine.

func TestSixtyFourNodesAreOneClusterWithinTenSeconds(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := start(t, seed, 64, 3)
		took := waitFor(t, w, 10*time.Second, w.Settled)
		for _, n := range w.Nodes {
			if got := len(n.core.Active()); got > 5 {
				t.Errorf("seed %d: %v has %d links", seed, n, got)
			}
		}
		t.Logf("seed %d: %v", seed, took)
	})
}

func TestAllNodesSeeACrashWithinOneAndAHalfSeconds(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 8, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 64)
		victim := w.Nodes[seed%64]
		w.Crash(victim)
		t.Logf("seed %d: %v", seed, waitFor(t, w, 1500*time.Millisecond, func() string { return allSee(w, victim, false) }))
	})
}

func TestAPausedNodeIsDownWithinSixSecondsAndAccusesNobodyWhenItReturns(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 8, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 64)
		victim := w.Nodes[(7*seed)%64]
		w.Pause(victim)
		down := waitFor(t, w, 6*time.Second, func() string { return allSee(w, victim, false) })
		w.Run(10 * time.Second)
		mustBeValid(t, w)
		accusations := 0
		victim.Tap = func(m protocol.Message) { accusations += countAccusations(m, victim) }
		w.Resume(victim)
		back := waitFor(t, w, 10*time.Second, func() string { return allSee(w, victim, true) + w.Settled() })
		w.Run(20 * time.Second)
		mustBeValid(t, w)
		if accusations > 0 {
			t.Errorf("seed %d: the paused node accused others %d times", seed, accusations)
		}
		if problem := w.Settled(); problem != "" {
			t.Errorf("seed %d: %s", seed, problem)
		}
		t.Logf("seed %d: down after %v, up again after %v", seed, down, back)
	})
}

// countAccusations returns the number of accusations in a message that a node has made itself.
func countAccusations(m protocol.Message, by *Node) int {
	count := 0
	for _, r := range protocol.RecordsOf(m) {
		for _, o := range r.Opinions {
			if o.Accuse && o.Author == by.ID {
				count++
			}
		}
	}
	return count
}

func TestAnIsolatedCallerGetsUnreachableForAllNodesAtItsTimeout(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		for _, before := range []time.Duration{0, 10 * time.Millisecond, 2 * time.Second} {
			w := startSettled(t, seed, 16)
			caller := w.Nodes[3]
			w.Partition([]*Node{caller})
			w.Run(before)
			call := caller.Ask(protocol.Selector{}, 2*time.Second, 32, 0)
			waitForEnd(t, w, 2*time.Second+lateBy, call)
			counts := call.Verdicts()
			if counts["unreachable"] != 15 || counts["replied"] != 1 {
				t.Errorf("seed %d, isolated %v before the call: %v", seed, before, counts)
			}
		}
	})
}

func TestACallToSixtyFourNodesGetsSixtyFourReplies(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 64)
		slowest := time.Duration(0)
		for _, n := range w.Nodes {
			call := n.Ask(protocol.Selector{}, 2*time.Second, 32, 0)
			slowest = max(slowest, waitForEnd(t, w, 2*time.Second, call))
			if counts := call.Verdicts(); counts["replied"] != 64 {
				t.Fatalf("seed %d: the results of a call from %v: %v", seed, n, counts)
			}
		}
		t.Logf("seed %d: the slowest call took %v", seed, slowest)
	})
}

func TestAPausedNodeDelaysOnlyItsOwnResult(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 64)
		stopped, caller := w.Nodes[5], w.Nodes[(9+seed)%64]
		w.Pause(stopped)
		w.Run(300 * time.Millisecond)
		call := caller.Ask(protocol.Selector{}, 2*time.Second, 32, 0)
		// Relays report what they have. If the caller had to ask the others itself, that would take over 100 ms.
		took := waitFor(t, w, 50*time.Millisecond, func() string { return repliedBut(call, stopped) })
		waitForEnd(t, w, 2*time.Second, call)
		t.Logf("seed %d: 63 results after %v, at the end %v", seed, took, call.Verdicts())
	})
}

// TestASlowNodeDoesNotDelayLargeRequestsToOthers: one node has 2 Mbit/s, and needs 0.8 s for the request. The others do not
// wait for it. Each node gets the request once.
func TestASlowNodeDoesNotDelayLargeRequestsToOthers(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 10, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 24)
		slow, caller := w.Nodes[5], w.Nodes[6+seed%18]
		w.Throttle(slow, 250_000)
		sent := 0
		for _, n := range w.Nodes {
			n.Tap = func(m protocol.Message) {
				if body, ok := m.(protocol.CallBody); ok && len(body.Payload) > 0 {
					sent++
				}
			}
		}
		call := caller.Ask(protocol.Selector{}, 5*time.Second, 200_000, 0)
		waitFor(t, w, 100*time.Millisecond, func() string { return repliedBut(call, slow) })
		if sent > 23+1 { // the slow node may request it a second time
			t.Errorf("seed %d: the request was sent %d times to 23 nodes", seed, sent)
		}
		waitFor(t, w, 5*time.Second, func() string { return repliedBut(call, nil) })
	})
}

// TestANodeThatStopsDuringACallDelaysNoOther: the others have their results within a second, whatever the stopped node had
// to forward or to return.
func TestANodeThatStopsDuringACallDelaysNoOther(t *testing.T) {
	quick.SkipHeavy(t)
	for _, size := range []int{32, 200_000} {
		forSeeds(t, 20, func(t *testing.T, seed uint64) {
			w := startSettled(t, seed, 24)
			stopped, caller := w.Nodes[5], w.Nodes[6+seed%18]
			call := caller.Ask(protocol.Selector{}, 5*time.Second, size, 0)
			w.After(time.Duration(seed)*300*time.Microsecond, func() { w.Pause(stopped) })
			waitFor(t, w, time.Second, func() string { return repliedBut(call, stopped) })
		})
	}
}

// repliedBut returns the nodes that have not replied to a call, except for one.
func repliedBut(call *Call, but *Node) string {
	if !call.started {
		return "the call has not started"
	}
	for id, v := range call.Targets { // any order: one node is enough for the message
		if (v == nil || v.Verdict != protocol.Replied) && (but == nil || but.ID != id) {
			return "there is no reply of " + id.Short()
		}
	}
	return ""
}
