package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestCallsUseALinkThatStalledWhenItWasOpened: nodes measure the latency of a link. This measurement must be repeated if the
// link stalls at that moment. Otherwise, the target sees all calls over this link as too late, and refuses them.
func TestCallsUseALinkThatStalledWhenItWasOpened(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 16)
		a := w.Nodes[seed]
		b := w.Nodes[slices.IndexFunc(w.Nodes, func(n *Node) bool { return n != a && !slices.Contains(a.core.Active(), n.ID) })]
		ask := func(budget time.Duration) *Call {
			return a.Ask(protocol.Selector{IDs: []peer.ID{b.ID}}, budget, 32, 0)
		}
		w.Lag(a, 50*time.Millisecond) // so that the first ping is in transit when the test sees the link
		ask(time.Second)
		waitFor(t, w, time.Second, func() string {
			isDirect := func(l linkRef) bool { return l.conn.kind == protocol.LinkPool && l.conn.ends[0].node == a }
			if !slices.ContainsFunc(b.links, isDirect) {
				return "there is no direct link"
			}
			return ""
		})
		w.Stall(a, b, 5*time.Second)
		w.Lag(a, 0)
		w.Run(15 * time.Second)
		call := ask(2 * time.Second)
		waitForEnd(t, w, 2*time.Second+lateBy, call)
		if got := call.Verdicts(); got["replied"] != 1 {
			t.Errorf("seed %d: the results of the call: %v", seed, got)
		}
	})
}

// The check of R7 recognized a write by its value. A paused node gets several writes with the same value, so the check reported that a replaced
// setting had returned when it saw the value of another key (seed 18 of TestSwarm).
func TestEqualValuesOfTwoKeysAreDifferentWrites(t *testing.T) {
	w := startSettled(t, 1, 3)
	a, b := w.Nodes[0], w.Nodes[1]
	w.Pause(a)
	a.WriteShared(protocol.SharedPut)
	a.WriteShared(protocol.SharedMerge)
	w.Resume(a)
	w.Run(time.Second)
	b.WriteShared(protocol.SharedPut)
	w.Run(time.Second)
	b.give(protocol.WriteShared{Op: protocol.SharedMerge, Key: siblings, Value: "another sibling", Seen: []protocol.SharedReplaced{}})
	w.Run(time.Second)
	mustBeValid(t, w)
	if got := a.shared.entries[siblings].Versions; len(got) != 2 {
		t.Errorf("the siblings are %+v, want two", got)
	}
}
