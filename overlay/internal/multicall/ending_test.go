package multicall

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestACallIsRemovedWithItsLastResult(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	s.from(1, answer(callEach(s, 1)[1], 1))
	id := callAll(s, includingSelf)
	s.from(1, results(id, echo.OneHop, true, 1))
	s.result(id, reply("x"))
	stats := s.calls.Stats().Caller
	s.expect("nothing is left", stats.Kept == 0 && stats.Open == 0 && s.calls.Deadline().IsZero())
	s.did()

	// Nodes that still work for the call learn that it has ended.
	s.from(1, protocol.Echo{ID: id})
	s.from(1, protocol.Pull{ID: id})
	s.from(1, s.call(0, id.Seq))
	s.from(1, took(id, echo.OneHop))
	s.from(1, protocol.CallDuplicate{ID: id})
	s.want("Cancel>1 CallBody>1 CallDuplicate>1")
}

func TestCancelEndsOnlyItsOwnCallAndTheLocalHandler(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	callAll(s)
	callAll(s, includingSelf)
	s.did()
	s.cancelLast()
	s.want("abandoned/maybe abandoned/maybe CallDone CancelDispatch Cancel>1")
}

func TestACallEndsAtOnceWithEnoughReplies(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	id := callAll(s, func(in *protocol.StartCall) { in.MinReplies = 1 })
	s.from(1, results(id, echo.OneHop, true, 1))
	s.want("Call>1 Call>2 replied/yes abandoned/maybe CallDone Cancel>2")
}

// Node 2 may be alive after all.
func TestACallIsCanceledAtItsEndIfATargetWentDown(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	id := callAll(s)
	s.ends(2, protocol.StatusDown)
	s.from(1, results(id, echo.OneHop, true, 1))
	s.wantOnly("Cancel", "Cancel>2")
}

func TestATargetThatLeavesIsAwaitedOnlyIfItMayHaveTheRequest(t *testing.T) {
	s := newSingle(t, 4)
	callEach(s, 1)
	s.failed(1, latest[protocol.Ask](s))
	s.ends(1, protocol.StatusLeft)
	s.want("Ask=>1 left/no CallDone")

	callAll(s, toNodes(2, 3), within(100*time.Millisecond))
	s.ends(2, protocol.StatusLeft)
	s.ends(3, protocol.StatusLeft)
	s.failed(3, latest[protocol.Ask](s))
	s.pass(time.Second)
	s.wantOnly("left", "left/no left/maybe")
}

func TestATargetThatBecomesUnreachableAfterItsReceiptIsLost(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	callAll(s, toNodes(1, 1), within(time.Second))
	ask := latest[protocol.Ask](s)
	s.from(1, protocol.Answer{ID: ask.Call.ID, Node: nodeID(1)})
	s.down(1, 1)
	s.failed(1, ask)
	s.want("Ask=>1 Ask=>1 lost/maybe CallDone")
}

func TestADrainingNodeRunsOnlyCallsThatAskForItAndALeavingNodeNone(t *testing.T) {
	s := newSingle(t, 1)
	s.Self().Draining = true
	in := protocol.StartCall{Select: protocol.Selector{Draining: true}}
	s.ask(in)
	s.want("Dispatch")
	s.calls.Leave()
	s.ask(in)
	s.want("rejected/no CallDone")
}

func TestNeitherSideWaitsLongerThanTheLongestTimeout(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	callAll(s, includingSelf, within(2*protocol.MaxBudget))
	s.from(1, s.call(1, 1, func(m *protocol.Call) { m.Remaining = 2 * protocol.MaxBudget }))
	s.expect("both calls run", number[protocol.Dispatch](s) == 2)
	for _, d := range outputs[protocol.Dispatch](s) {
		s.expect("the timeout is shortened", d.Budget == protocol.MaxBudget)
	}
}

func TestACallIsForwardedOnlyForATenthOfTheClusterOr64Targets(t *testing.T) {
	for _, c := range []struct{ members, targets, asks int }{{200, 19, 19}, {200, 20, 0}, {700, 64, 0}} {
		s := linkedSingle(t, c.members, 1)
		callAll(s, toNodes(1, c.targets))
		s.expect(fmt.Sprintf("%+v", c), number[protocol.Ask](s) == c.asks)
	}
}

func TestTargetsThatAreDownGetNoMessage(t *testing.T) {
	s := linkedSingle(t, 11, 1, 2, 3, 4, 5, 6, 7, 8, 9)
	s.ends(10, protocol.StatusDown)
	s.expect("a call needs no link to it", s.usesOneHop(toNodes(1, 10)))
	callAll(s, toNodes(2, 10))
	s.expect("eight living targets are called individually", number[protocol.Ask](s) == 8)
}

func TestAFloodThatComesBackResolvesItsLink(t *testing.T) {
	s := linkedSingle(t, 4, 1, 2)
	id := callAll(s)
	s.from(2, protocol.CallDuplicate{ID: id, Round: echo.Forwarded})
	s.from(1, s.call(0, id.Seq))
	s.want("Call>1 Call>2 Ask=>1 Ask=>2 Ask=>3")
}

func TestTargetsBehindABrokenLinkOfTheCallerAreAskedWhileOthersStillWork(t *testing.T) {
	s := linkedSingle(t, 4, 1, 2)
	id := relayedCall(s)
	s.passWith(time.Millisecond, id, 2)
	s.down(1, 1)
	s.passWith(orphanWait-1, id, 2)
	s.want("")
	s.pass(1)
	s.want("Ask=>1 Ask=>3")
}

func TestTargetsBehindAnOrphanAreAskedOnlyAfterItsLastReport(t *testing.T) {
	s := linkedSingle(t, 4, 1)
	id := callAll(s)
	link := s.pooled(2)
	s.on(link, 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: echo.Forwarded}})
	s.from(1, results(id, echo.Forwarded, true, 1))
	s.wantOnly("Ask", "")
	s.on(link, 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: echo.Forwarded, Final: true}})
	s.want("Ask=>2 Ask=>3")
}

func TestReportsOfInventedNodesHaveALimit(t *testing.T) {
	s := linkedSingle(t, 40, 1)
	id := callAll(s, toNodes(1, 9))
	for i := range 1100 {
		s.from(1, results(id, echo.Forwarded, false, 100+i))
	}
	s.expect("1024 results are reported", number[protocol.CallVerdict](s) == 1024)

	for i := 10; i < 40; i++ {
		s.on(s.pooled(i), i, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: echo.Forwarded}})
	}
	s.expect("16 more orphans than targets are accepted", number[protocol.Ignored](s) == 5)
}

func TestATargetCannotAnswerAnIndividualRequestForAnother(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	s.from(1, answer(callEach(s, 1, 2)[1], 2))
	s.want("Ask=>1 Ask=>2")
}

func TestAnEmptyStatusIsNotAReceiptButTheReportOfAParentIs(t *testing.T) {
	s := linkedSingle(t, 3, 1)
	id := callAll(s, within(50*time.Millisecond))
	s.on(s.pooled(2), 2, protocol.StatusAnswer{ID: id, Node: nodeID(2)})
	s.pass(time.Second)
	s.expect("node 2 is unreachable", latest[protocol.CallVerdict](s).Verdict == protocol.Unreachable)

	id = callAll(s, within(50*time.Millisecond))
	report := protocol.PeerReport{Node: nodeID(2), Kind: protocol.ReportPending, Received: true}
	s.from(1, protocol.Echo{ID: id, Round: echo.Forwarded, PeerReports: []protocol.PeerReport{report}})
	s.pass(time.Second)
	s.expect("node 2 has timed out", latest[protocol.CallVerdict](s).Verdict == protocol.TimedOut)
}

// Each series of numbers needs memory on all nodes.
func TestForwardedCallsBeginANewSeriesAtMostOnceInTenSeconds(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	var series []uint64
	for range 3 {
		id := callAll(s)
		series = append(series, protocol.SeriesOf(id.Seq))
		s.from(1, protocol.Answer{ID: id, Node: nodeID(1), Result: &protocol.NodeResult{Result: once.Forgotten()}})
		s.pass(time.Second)
	}
	s.expect("there are two series", len(slices.Compact(series)) == 2)
}

func TestAMemberThatHasLeftIsReportedOnlyIfTheCallHadSelectedIt(t *testing.T) {
	s := linkedSingle(t, 5, 2)
	s.ends(3, protocol.StatusLeft)
	known := &protocol.Roster{Members: slices.Clone(s.roster.Members[:4])}
	s.ends(1, protocol.StatusLeft)
	s.ends(4, protocol.StatusLeft)
	callAll(s, func(in *protocol.StartCall) {
		in.Known = known
		in.KnownAt = s.now
	})
	targets := latest[protocol.CallStarted](s).Targets
	s.expect("the targets are the nodes 1 and 2", len(targets) == 2 && targets[0].Entry.Name == "n1")
}

func TestASelectedMemberThatHasBecomeDoubtfulStaysATarget(t *testing.T) {
	s := linkedSingle(t, 3, 2)
	known := &protocol.Roster{Members: slices.Clone(s.roster.Members)}
	s.roster.Members[1] = &protocol.Member{Entry: known.Members[1].Entry, Status: protocol.StatusSuspect, Doubtful: true}

	callAll(s, func(in *protocol.StartCall) { in.Known, in.KnownAt = known, s.now })

	targets := latest[protocol.CallStarted](s).Targets
	s.expect("the targets are the nodes 1 and 2", len(targets) == 2 && targets[0].Entry.Name == "n1")
}

func TestACallWithoutTargetsEndsAtOnce(t *testing.T) {
	s := newSingle(t, 1)
	callAll(s)
	s.want("CallDone")
}

func TestABrokenLinkCausesNoDirectRequestsWhileTheFloodStillSpreads(t *testing.T) {
	s := linkedSingle(t, 4, 1, 2)
	id := callAll(s)
	s.down(2, 2)
	for range 8 {
		s.pass(50 * time.Millisecond)
		s.from(1, protocol.Echo{ID: id, Round: echo.Forwarded})
	}
	s.wantOnly("Ask", "")
}

func TestALinkThatBreaksAfterItsResultCausesNoFlood(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	s.from(1, results(callAll(s), echo.OneHop, true, 1))
	s.down(1, 1)
	s.want("Call>1 Call>2 replied/yes")
}

func TestAnOrphanWhoseLinkBreaksNoLongerHoldsUpTheMissedTargets(t *testing.T) {
	s := linkedSingle(t, 4, 1)
	id := callAll(s)
	s.on(s.pooled(2), 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: echo.Forwarded}})
	s.down(1002, 2)
	s.passWith(400*time.Millisecond, id, 1)
	s.wantOnly("Ask", "Ask=>2 Ask=>3")
}

func TestMessagesGetNewNumbersAfterAnIgnoredOne(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	send := func() protocol.CallID {
		callAll(s, toNodes(1, 1), func(in *protocol.StartCall) { in.Request.Mode = protocol.ModeCast })
		return latest[protocol.Ask](s).Call.ID
	}
	id := send()
	s.from(1, protocol.Answer{ID: id, Node: nodeID(1), Result: &protocol.NodeResult{Result: once.Forgotten()}})
	s.expect("a new series begins", protocol.SeriesOf(send().Seq) != protocol.SeriesOf(id.Seq))
}

func TestAReceiptOfAnEarlierRoundStillShowsThatTheTargetHasTheCall(t *testing.T) {
	s := linkedSingle(t, 3, 1)
	id := callAll(s, within(50*time.Millisecond))
	s.from(1, protocol.Echo{ID: id, Round: echo.OneHop, Receipts: receipts([2]int{2, 1})})
	s.pass(time.Second)
	s.expect("node 2 has timed out", latest[protocol.CallVerdict](s).Verdict == protocol.TimedOut)
}

func TestAFloodWithoutLinksDoesNotForgetThatTheCallWasSent(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	callAll(s, within(time.Second))
	s.down(1, 1)
	s.failed(1, latest[protocol.Ask](s))
	s.wantOnly("unreachable", "unreachable/maybe")
}
