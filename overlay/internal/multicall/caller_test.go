package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// callAll starts a call to all other nodes and returns its ID.
func callAll(s *single, change ...func(*protocol.StartCall)) protocol.CallID {
	in := protocol.StartCall{Select: protocol.Selector{NotSelf: true}}
	for _, f := range change {
		f(&in)
	}
	s.ask(in)
	id := outputs[protocol.CallStarted](s)
	return id[len(id)-1].ID
}

// orphanWait is how long the caller waits for the results of nodes behind a broken link.
const orphanWait = 300 * time.Millisecond

func took(id protocol.CallID, round uint8) protocol.CallAccepted {
	return protocol.CallAccepted{ID: id, Round: round}
}

func reset(witness, node int) protocol.PeerReport {
	return protocol.PeerReport{Witness: nodeID(witness), Node: nodeID(node), Kind: protocol.ReportReset}
}

func receipts(pairs ...[2]int) (list []protocol.Receipt) {
	for _, p := range pairs {
		list = append(list, protocol.Receipt{Node: nodeID(p[0]), Parent: nodeID(p[1]), Round: 1})
	}
	return list
}

func TestACallInOneHopIsForwardedIfATargetIsSilent(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1, 2, 3, 4)
	id := callAll(s)
	s.want("Call>1 Call>2 Call>3 Call>4")
	s.from(1, took(id, 0)) // its handler is slow
	s.from(2, results(id, 0, true, 2))
	s.did()
	s.pass(echo.Silence)
	s.want("") // the time is longer by a round trip, and by the number of targets
	s.pass(echo.Silence)
	s.want("Help>1 Help>1")
	s.pass(4800 * time.Millisecond)
	if len(outputs[protocol.Call](s)) > 0 {
		t.Error("the call is flooded before half of its time has passed")
	}
	s.did()
	s.pass(200 * time.Millisecond)
	s.want("Call>1 Call>2 Call>3 Call>4")
	if s.calls.Stats().Caller.Widened != 1 {
		t.Errorf("widened %d times", s.calls.Stats().Caller.Widened)
	}
	s.from(3, protocol.Call{ID: id, Round: 0})
	s.want("CallDuplicate>3")
	s.from(1, results(id, 0, true, 1)) // a result of the earlier round is valid
	s.want("replied/yes")
}

func TestACallInOneHopIsForwardedIfALinkBreaks(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	id := callAll(s)
	s.did()
	s.from(1, took(id, 0))
	s.down(3, 3)
	s.want("Call>1 Call>2")
}

func TestAnOrphanOfTheFirstRoundDoesNotDelayTheSecond(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	id := callAll(s)
	s.down(3, 3) // the call is forwarded now
	s.on(s.pooled(3), 3, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 0, Spread: true}})
	s.did()
	s.from(1, results(id, 1, true, 1))
	s.from(2, protocol.Echo{ID: id, Round: 1, Final: true, Spread: true})
	s.want("replied/yes Ask=>2 Ask=>3")
}

func TestTheHandlerOfTheCallersNodeDelaysNoOther(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1)
	id := callAll(s, func(in *protocol.StartCall) { in.Select.NotSelf = false })
	s.want("Call>1 Dispatch")
	last := results(id, 1, true, 1)
	last.Receipts = receipts([2]int{2, 1}) // 2 had the call, and 1 has sent its last report
	s.from(1, last)
	s.want("replied/yes Ask=>2")

	s = newSingle(t, 2)
	s.linked(1)
	id = callAll(s, func(in *protocol.StartCall) { in.Select.NotSelf = false })
	s.did()
	s.from(1, results(id, 0, true, 1))
	s.want("replied/yes") // no target is missing, so the call is not forwarded
	s.result(id, reply("x"))
	s.want("replied/yes CallDone")
}

func TestOrphansOfAFinishedCallAreCanceled(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	id := callAll(s)
	s.from(1, results(id, 0, true, 1))
	s.from(2, results(id, 0, true, 2))
	s.did()
	s.on(s.pooled(2), 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1}})
	s.want("Cancel>1002")
}

func TestCancelGoesToAllNodesThatMayStillWork(t *testing.T) {
	s := newSingle(t, 8)
	s.linked(1, 2, 3)
	id := callAll(s)
	s.from(1, results(id, 1, true, 1))
	s.from(2, took(id, 1))
	s.on(s.pooled(4), 4, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Spread: true}})
	s.from(2, protocol.Echo{ID: id, Round: 1, Spread: true})
	s.from(3, protocol.Echo{ID: id, Round: 1, Spread: true})
	s.on(s.pooled(5), 5, protocol.Answer{ID: id, Node: nodeID(5)})
	s.on(s.pooled(6), 6, protocol.Answer{ID: id, Node: nodeID(6), Result: &protocol.NodeResult{Node: nodeID(6), Result: reply("x")}})
	s.did()
	s.do(func(out *protocol.Out) { s.calls.Cancel(s.now, 1, out) })
	s.want("abandoned/maybe abandoned/maybe abandoned/maybe abandoned/maybe Cancel=>5 abandoned/maybe Cancel=>7 CallDone Cancel>2 Cancel>3 Cancel=>4")
	s.pass(time.Minute)
	s.want("KeepOpen") // for the next call
	if s.calls.Stats().Caller.Kept != 0 || s.calls.Stats().Receiver.Known != 0 {
		t.Error("the call is not forgotten")
	}
}

func TestEnoughRepliesEndACall(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	id := callAll(s, func(in *protocol.StartCall) { in.MinReplies = 2 })
	s.did()
	s.from(1, results(id, 0, true, 1))
	bad := results(id, 0, true, 2)
	bad.Results[0].Result.Outcome = protocol.AppError
	s.from(2, bad)
	s.want("replied/yes app_error/yes")
	s.from(3, results(id, 0, true, 3))
	s.want("replied/yes CallDone")
}

func TestAFinishedCallDoesNotKeepItsNumberOpen(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	id := callAll(s, func(in *protocol.StartCall) { in.Budget = time.Hour })
	for i := 1; i < 3; i++ {
		e := results(id, 0, false, i)
		s.from(i, e) // a node that is not a target hangs, so the last report is missing
	}
	s.did()
	s.pass(time.Second)
	s.want("Cancel>1 Cancel>2")
	callAll(s)
	if got := outputs[protocol.Call](s)[0].Oldest; got != id.Seq+1 {
		t.Errorf("the oldest open is %d after call %d", got, id.Seq)
	}
}

func TestResultsOfOtherNodesAreReportedOnce(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	id := callAll(s)
	s.did()
	e := results(id, 0, false, 9)
	s.from(1, e)
	s.from(2, e)
	e.Results[0].Node, e.Results[0].Result.Executed = nodeID(8), protocol.ExecutedNo
	s.from(2, e)
	if v := outputs[protocol.CallVerdict](s); len(v) != 1 || !v[0].Extra {
		t.Errorf("extra: %+v", v)
	}
}

func TestTargetsThatAreDownAreNotCalled(t *testing.T) {
	const members = 100
	s := newSingle(t, members)
	s.linked(1)
	for i := 2; i < members; i++ {
		m := *s.roster.Members[i]
		m.Status, m.Since, m.Why = protocol.StatusDown, s.now, "certified"
		s.roster.Members[i] = &m
	}
	id := callAll(s)
	no, maybe := 0, 0
	tally := func() {
		for _, v := range outputs[protocol.CallVerdict](s) {
			switch {
			case v.Verdict == protocol.Down && v.Executed == protocol.ExecutedNo:
				if no++; v.Attempts != 0 {
					t.Errorf("%d attempts on one to whom nothing was sent", v.Attempts)
				}
			case v.Verdict == protocol.Down:
				maybe++
			}
		}
	}
	tally()
	if c := outputs[protocol.Call](s); len(c) != 1 || len(c[0].Excluded) != protocol.MaxExcluded || no != protocol.MaxExcluded {
		t.Fatalf("%d are down, %d excluded", no, len(c[0].Excluded))
	}
	s.did()
	s.from(1, results(id, 1, true, 1))
	tally()
	if maybe != members-2-protocol.MaxExcluded || len(outputs[protocol.Ask](s)) != 0 || len(outputs[protocol.CallDone](s)) != 1 {
		t.Errorf("%d more are down, %d asked", maybe, len(outputs[protocol.Ask](s)))
	}
	s.ask(protocol.StartCall{Select: protocol.Selector{IDs: []peer.ID{nodeID(5)}}})
	v := outputs[protocol.CallVerdict](s)
	if last := v[len(v)-1]; last.Verdict != protocol.Down || last.Executed != protocol.ExecutedNo {
		t.Errorf("named and down: %v, %v", last.Verdict, last.Executed)
	}
}

func TestADirectCallGoesToEachTargetItself(t *testing.T) {
	const members = 20
	s := newSingle(t, members)
	s.linked(1, 2, 3)
	s.ask(protocol.StartCall{Direct: true})
	if calls, asks := len(outputs[protocol.Call](s)), len(outputs[protocol.Ask](s)); calls != 0 || asks != members-1 {
		t.Errorf("%d messages for other nodes to forward, and %d direct ones, want 0 and %d", calls, asks, members-1)
	}
}

func TestAllNodesIncludesThoseThatWentDownRecently(t *testing.T) {
	s := newSingle(t, 8)
	change := func(i int, status protocol.Status, ago time.Duration, superseded bool) {
		m := *s.roster.Members[i]
		m.Status, m.Since, m.Superseded = status, s.now.Add(-ago), superseded
		s.roster.Members[i] = &m
	}
	change(2, protocol.StatusSuspect, time.Second, false)
	change(3, protocol.StatusDown, 59*time.Second, false)
	change(4, protocol.StatusDown, time.Minute, false)
	change(5, protocol.StatusDown, time.Second, true) // a newer process has its name
	change(6, protocol.StatusLeft, time.Second, false)
	change(7, protocol.StatusSuspect, time.Second, false)
	s.roster.Members[7].Doubtful = true // probably it does not exist
	s.ask(protocol.StartCall{})
	targets := outputs[protocol.CallStarted](s)[0].Targets
	if len(targets) != 4 || targets[3].Entry.ID != nodeID(3) {
		t.Errorf("%d targets, want 0 to 3", len(targets))
	}
	s.out = nil
	s.ask(protocol.StartCall{Select: protocol.Selector{IDs: []peer.ID{nodeID(4), nodeID(6)}}})
	s.want("down/no left/no CallDone") // a node that is selected by its ID is always a target
}

func TestVerdictsOfTargetsThatGoDownDuringTheCall(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1, 2, 3, 4)
	id := callAll(s)
	s.from(1, took(id, 0))
	s.from(3, took(id, 0))
	s.did()
	gone := func(i int, kind protocol.ChangeKind, status protocol.Status) {
		m := *s.roster.Members[i]
		m.Status, m.Why = status, "went down and returned"
		s.do(func(out *protocol.Out) {
			s.calls.MemberChanged(s.now, protocol.MemberChange{Kind: kind, Member: &m}, out)
		})
	}
	gone(4, protocol.ChangeSuspect, protocol.StatusSuspect)
	s.want("")
	gone(1, protocol.ChangeDown, protocol.StatusDown)
	s.want("lost/maybe")
	gone(2, protocol.ChangeDown, protocol.StatusDown)
	s.want("down/maybe")
	gone(3, protocol.ChangeLeft, protocol.StatusLeft)
	s.pass(500 * time.Millisecond)
	v := outputs[protocol.CallVerdict](s)
	if len(v) != 1 || v[0].Verdict != protocol.Left || v[0].Executed != protocol.ExecutedMaybe {
		t.Errorf("the verdicts after a target has left: %+v", v)
	}
	s.did()
	s.from(1, results(id, 0, true, 1))
	s.want("")
	if s.calls.Stats().Caller.Late != 1 {
		t.Error("a late answer is not counted")
	}
}

// The news that a node leaves and its last results take different paths, so either can arrive first.
func TestAResultCountsAlthoughTheNewsThatItsNodeLeftIsFaster(t *testing.T) {
	for _, isDirect := range []bool{false, true} {
		w := newWorld(t, 1, 3)
		w.connectAll()
		ref := w.askFor(0, protocol.StartCall{Direct: isDirect, Budget: 5 * time.Second})
		w.setStatus(1, protocol.StatusLeft)
		w.run(time.Second)
		if v := w.settled(0, ref)[w.nodes[1].entry.ID]; v.Verdict != protocol.Replied {
			t.Errorf("direct %v: %v, executed: %v", isDirect, v.Verdict, v.Executed)
		}
	}
}

func TestSilentTargetsAreAskedForTheirStatusBeforeTheDeadline(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.from(2, results(id, 1, true, 2))
	s.from(1, protocol.Echo{ID: id, Round: 1, Spread: true})
	s.on(s.pooled(3), 3, protocol.Answer{ID: id, Node: nodeID(3)}) // it was called directly, and returns its result
	s.passWith(7999*time.Millisecond, id, 1)
	s.did()
	s.pass(time.Millisecond)
	s.want("StatusAsk=>1")
	s.from(1, protocol.StatusAnswer{ID: id, Node: nodeID(1), Stage: protocol.StageStarted})
	s.pass(2100 * time.Millisecond)
	v := outputs[protocol.CallVerdict](s)
	if last := v[0]; last.Verdict != protocol.TimedOut || last.Stage != protocol.StageStarted || last.Executed != protocol.ExecutedMaybe {
		t.Errorf("%v at %v, %v", last.Verdict, last.Stage, last.Executed)
	}
	s.pass(time.Second)
	if s.calls.Stats().Caller.Kept != 0 {
		t.Error("the question stays")
	}
}

func TestATargetWithoutAResultIsCalledDirectly(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	id := callAll(s)
	s.from(1, protocol.CallDuplicate{ID: id, Round: 0}) // it has the call from another node
	s.did()
	s.from(2, results(id, 0, true, 2))
	s.want("replied/yes Call>1 Call>2")
	s.from(1, protocol.CallDuplicate{ID: id, Round: 1})
	s.from(2, protocol.Echo{ID: id, Round: 1, Final: true})
	s.want("Ask=>1")
}
