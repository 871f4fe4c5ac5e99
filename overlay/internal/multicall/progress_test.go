package multicall

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// pooledNodes returns the nodes that are no neighbors of the first one.
func (w *world) pooledNodes() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes[1:]), func(n *node) bool { return linked(w.nodes[0], n) })
}

// delayFrom holds back what a node sends to the first one over their pooled link.
func (w *world) delayFrom(n *node, d time.Duration) {
	w.wires[w.nodes[0].pools[n.id]].at[w.nodes[0]] = w.now.Add(d)
}

func TestASilentLinkIsBypassedHoweverManyOthersAreLate(t *testing.T) {
	for _, level := range []overload.Level{{}, {Score: 3}, {IsStrained: true}} {
		for late := range 13 {
			w := linkedToAll(t, 20)
			w.nodes[0].calls.SetLevel(level)
			pooled := w.pooledNodes()
			w.delayFrom(pooled[late], time.Hour)
			for _, n := range pooled[:late] {
				w.delayFrom(n, time.Second)
			}
			w.wantReplies(allNodes, 20)
		}
	}
}

func TestRepliesThatKeepArrivingCauseNoCopies(t *testing.T) {
	w := linkedToAll(t, 20)
	for i, n := range w.pooledNodes() {
		w.delayFrom(n, time.Duration(i)*80*time.Millisecond)
	}
	w.wantReplies(allNodes, 20)
	if w.sent["Call"] != 19 || w.sent["Ask"] != 0 {
		t.Errorf("messages %v, want one request for each target", w.sent)
	}
}

func TestInOneHopALinkThatFallsSilentAfterTheReceiptIsBypassed(t *testing.T) {
	w := linkedToAll(t, 12)
	slow := w.pooledNodes()[0]
	slow.handler = func(d protocol.Dispatch) (time.Duration, protocol.Result) { return time.Second, echoed(d) }
	ref := w.ask(0, allNodes, nil, 2*time.Second)
	w.run(100 * time.Millisecond)
	w.delayFrom(slow, time.Hour)
	w.run(2 * time.Second)
	if got := count(w.settled(0, ref)); got[protocol.Replied] != 12 {
		t.Errorf("verdicts %v", got)
	}
}

func TestOnlyAnOverloadMakesSecondCopiesWaitLongForTheBudget(t *testing.T) {
	for level, want := range map[overload.Level]int{
		{}: 59, {Score: 2}: 59, {IsStrained: true}: 1 + overload.BudgetSize, // one target has a link
	} {
		s := newSingle(t, 60)
		s.calls.SetLevel(level)
		s.linked(1)
		callAll(s)
		s.pass(600 * time.Millisecond)
		if got := len(outputs[protocol.Ask](s)); got != 1+overload.BudgetSize {
			t.Errorf("at the level %+v, %d targets are asked at first", level, got)
		}
		s.pass(2200 * time.Millisecond)
		asked := map[peer.ID]bool{}
		for _, o := range outputs[protocol.SendTo](s) {
			asked[o.Peer.ID] = true
		}
		if got := len(asked); got != want {
			t.Errorf("at the level %+v, %d targets are asked, want %d", level, got, want)
		}
	}
}

func TestALateReplyLeavesTimeToBypassASilentLink(t *testing.T) {
	w := linkedToAll(t, 20)
	pooled := w.pooledNodes()
	w.wantReplies(allNodes, 20)
	w.delayFrom(pooled[0], time.Hour)
	w.delayFrom(pooled[1], 150*time.Millisecond)
	ref := w.ask(0, allNodes, nil, 320*time.Millisecond)
	w.run(time.Second)
	if got := count(w.settled(0, ref)); got[protocol.Replied] != 20 {
		t.Errorf("verdicts %v", got)
	}
}
