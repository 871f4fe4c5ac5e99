package multicall

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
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

// The machines are busy, but this node's level has not risen yet. Four targets reply late, one after the other.
func TestACallThatWasLateAtItsFirstTargetsWaitsLongerForTheLast(t *testing.T) {
	s := linkedSingle(t, 6, 1, 2, 3, 4, 5)
	id := callAll(s)
	for i := 1; i <= 4; i++ {
		s.pass(70 * time.Millisecond)
		s.from(i, results(id, echo.OneHop, true, i))
	}
	s.did()

	s.pass(900 * time.Millisecond)
	s.want("")
	s.pass(200 * time.Millisecond)
	s.want("Help>1")
}

func TestACallInOneHopIsFloodedAtHalfOfItsTimeAtTheLatest(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	id := callAll(s, within(time.Second))
	s.from(1, results(id, echo.OneHop, true, 1))
	s.did()
	s.pass(500 * time.Millisecond)
	s.want("Help>1 Call>1 Call>2")
}

func TestOnlyAnOverloadedCallerWaitsForAWorkingLinkBeforeItFloods(t *testing.T) {
	for level, floods := range map[overload.Level]bool{{}: true, strained: false} {
		s := linkedSingle(t, 3, 1, 2)
		s.calls.SetLevel(level)
		id := callAll(s, within(900*time.Millisecond))
		s.pass(400 * time.Millisecond)
		s.expect("only a healthy caller has flooded", (number[protocol.Call](s) == 4) == floods)

		s.from(1, results(id, echo.OneHop, true, 1))
		s.pass(450 * time.Millisecond)
		s.expect("the call is flooded", number[protocol.Call](s) == 4)
	}
}

func TestATargetThatReportsItsProgressGetsNoSecondCopy(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	id := callAll(s, includingSelf)
	s.from(1, took(id, echo.OneHop))
	s.pass(8 * time.Second)
	s.want("Call>1 Dispatch StatusAsk=>1")
	s.from(1, protocol.StatusAnswer{ID: id, Node: nodeID(1), Stage: protocol.StageStarted})
	s.pass(time.Second)
	s.want("")
}

// relayedCall returns a flooded call that has reached all nodes through node 1.
func relayedCall(s *single) protocol.CallID {
	id := callAll(s)
	part := protocol.Echo{ID: id, Round: echo.Forwarded, Spread: true}
	for i := 2; i < len(s.roster.Members); i++ {
		part.Receipts = append(part.Receipts, receipts([2]int{i, 1})...)
	}
	s.from(1, part)
	s.did()
	return id
}

func TestStatusRequestsHaveALimitAndInAnOverloadABudget(t *testing.T) {
	for level, want := range map[overload.Level]int{{}: 20, strained: 1 + overload.BudgetSize} {
		s := newSingle(t, 30, func(cfg *Config) { cfg.Caller.Requests.Unconfirmed = 20 })
		s.linked(1)
		s.calls.SetLevel(level)
		s.passWith(8*time.Second, relayedCall(s), 1)
		s.expect(fmt.Sprint(want, " targets are asked"), number[protocol.StatusAsk](s) == want)
	}
}

func TestASilentNodeIsBypassedOnlyIfItHoldsUpAResult(t *testing.T) {
	for name, c := range map[string]struct {
		witness int
		round   uint8
		later   []protocol.Receipt
		want    string
	}{
		"its parent reports it":             {1, echo.Forwarded, nil, "Ask=>2"},
		"another node reports it":           {3, echo.Forwarded, nil, ""},
		"the report is of an earlier round": {1, echo.OneHop, nil, ""},
		"its parent takes the report back":  {1, echo.Forwarded, receipts([2]int{2, 1}), ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := linkedSingle(t, 4, 1)
			id := relayedCall(s)
			s.passWith(time.Second, id, 1)
			report := protocol.PeerReport{Witness: nodeID(c.witness), Node: nodeID(2), Kind: protocol.ReportSilent}
			s.from(1, protocol.Echo{ID: id, Round: c.round, PeerReports: []protocol.PeerReport{report}})
			s.from(1, protocol.Echo{ID: id, Round: echo.Forwarded, Receipts: c.later})
			s.passWith(200*time.Millisecond, id, 1)
			s.wantOnly("Ask", c.want)
		})
	}
}

// The flood has not reached node 2, so its earlier receipt shows no path for the result.
func TestATargetThatOnlyAnEarlierRoundHasReachedIsAskedWhenTheFloodStalls(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	id := callAll(s)
	s.from(1, results(id, echo.OneHop, true, 1))
	s.from(2, took(id, echo.OneHop))
	s.down(2, 2)
	s.pass(200 * time.Millisecond)
	s.wantOnly("Ask", "Ask=>2")
}

func TestAStalledCallAsksNeitherATargetThatHasLeftNorOneWhoseReplyWaitsToBeFetched(t *testing.T) {
	s := newSingle(t, 5, func(cfg *Config) { cfg.Caller.Requests.Fetches = 1 })
	s.linked(1)
	id := relayedCall(s)
	s.ends(4, protocol.StatusLeft)
	s.from(1, sizeOnly(id, 2))
	s.from(1, sizeOnly(id, 3))
	s.pass(200 * time.Millisecond)
	s.want("Ask=>2 Ask=>1")
}

func TestANeighborThatRespondsAgainBeforeTheCallStallsIsNotBypassed(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	id := callAll(s, carrying(echo.InlineOneHop+1))
	s.from(1, took(id, echo.Forwarded))
	s.pass(50 * time.Millisecond)
	s.passWith(80*time.Millisecond, id, 2)
	s.passWith(time.Second, id, 1, 2)
	s.want("Call>1 Call>2")
}

func TestADoubtWithoutAStuckTargetCausesNoFlood(t *testing.T) {
	s := nearlyConnected(t)
	id := callAll(s, within(time.Second))
	s.from(1, took(id, echo.OneHop))
	s.on(1002, 2, took(id, echo.OneHop))
	s.on(s.pooled(3), 3, answer(id, 3))
	s.pass(700 * time.Millisecond)
	s.wantOnly("Call", "Call>1 Call>1002")
}
