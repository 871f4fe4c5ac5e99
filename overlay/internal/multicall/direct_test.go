package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// callEach starts a call to a few nodes and returns the ID that each one gets.
func callEach(s *single, nodes ...int) map[int]protocol.CallID {
	var in protocol.StartCall
	for _, i := range nodes {
		in.Select.IDs = append(in.Select.IDs, nodeID(i))
	}
	s.ask(in)
	return idsOf(nodes, outputs[protocol.Ask](s))
}

func idsOf(nodes []int, asks []protocol.Ask) map[int]protocol.CallID {
	ids := map[int]protocol.CallID{}
	for _, a := range asks {
		for _, i := range nodes {
			if a.Call.ID.Target == nodeID(i) {
				ids[i] = a.Call.ID
			}
		}
	}
	return ids
}

func answer(id protocol.CallID, i int) protocol.Answer {
	return protocol.Answer{ID: id, Node: nodeID(i), Result: &protocol.NodeResult{Node: nodeID(i), Result: reply("x")}}
}

func TestADirectRequestTriesAllPaths(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3, 4, 5)
	id := callEach(s, 1)[1]
	s.want("Ask=>1")
	s.pass(direct.Patience)
	fresh := false
	for _, o := range s.out {
		if to, ok := o.(protocol.SendTo); ok {
			fresh = to.Fresh
		}
	}
	s.want("Ask=>1")
	if !fresh {
		t.Error("the doubted link is tried again, not a pooled one")
	}
	s.failed(1, protocol.Ask{Call: protocol.Call{ID: id}})
	first := outputs[protocol.Help](s)
	if len(first) != 1 || first[0].Target.ID != nodeID(1) {
		t.Fatalf("helpers asked: %+v", first)
	}
	via := int(first[0].Ask.Via[2])
	s.did()
	s.failed(1, protocol.Ask{Call: protocol.Call{ID: id}})
	s.from(via%5+1, protocol.Helpless{ID: id, Target: nodeID(1)})
	s.want("") // failures of earlier paths
	s.down(protocol.LinkID(via), via)
	second := outputs[protocol.Help](s)
	if len(second) != 1 || second[0].Ask.Via == first[0].Ask.Via {
		t.Fatal("a helper whose link broke is not replaced")
	}
	s.did()
	s.from(int(second[0].Ask.Via[2]), protocol.Helpless{ID: id, Target: nodeID(1)})
	if n := len(outputs[protocol.Help](s)); n != 1 {
		t.Fatalf("%d helpers after one was helpless", n)
	}
	third := int(outputs[protocol.Help](s)[0].Ask.Via[2])
	s.did()
	s.from(third, protocol.Helpless{ID: id, Target: nodeID(1)})
	s.want("") // three helpers are the limit
	s.pass(direct.Retry)
	s.want("Ask=>1") // all paths are tried again
}

func TestATargetIsNotExecutedIfNothingWasSent(t *testing.T) {
	s := newSingle(t, 3)
	ids := callEach(s, 1, 2)
	s.want("Ask=>1 Ask=>2")
	s.failed(1, protocol.Ask{Call: protocol.Call{ID: ids[1]}})
	s.pass(direct.Retry)
	s.did()
	s.failed(1, protocol.Ask{Call: protocol.Call{ID: ids[1]}})
	v := outputs[protocol.CallVerdict](s)
	if len(v) != 1 || v[0].Verdict != protocol.Unreachable || v[0].Executed != protocol.ExecutedNo || v[0].Stage != protocol.StageNotSent || v[0].Attempts != 2 {
		t.Errorf("dialed in vain: %+v", v)
	}
	s.did()
	s.pass(time.Minute)
	v = outputs[protocol.CallVerdict](s)
	if len(v) != 1 || v[0].Verdict != protocol.Unreachable || v[0].Executed != protocol.ExecutedMaybe {
		t.Errorf("sent and never heard of: %+v", v)
	}
}

func TestAFailedConnectionAttemptIsNotRepeatedForASecond(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(2)
	id := callEach(s, 1)[1]
	s.failed(1, protocol.Ask{Call: protocol.Call{ID: id}})
	s.want("Ask=>1 Help>2")
	callEach(s, 1)
	s.want("Help>2")
	s.pass(direct.Retry)
	s.did()
	callEach(s, 1)
	s.want("Ask=>1")
}

func TestALocalLimitIsNotRememberedAsAFailureOfTheTarget(t *testing.T) {
	s := newSingle(t, 2)
	id := callEach(s, 1)[1]
	s.do(func(out *protocol.Out) {
		s.calls.SendFailed(s.now, nodeID(1), protocol.Ask{Call: protocol.Call{ID: id}}, protocol.DialLocal, out)
	})
	s.did()
	callEach(s, 1)
	s.want("Ask=>1")
}

func TestADirectRequestIsRepeatedAfterItsLinkBroke(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(2)
	id := callEach(s, 1)[1]
	p := s.pooled(1)
	s.on(p, 1, protocol.Answer{ID: id, Node: nodeID(1)})
	s.pass(5 * time.Second)
	s.want("Ask=>1") // it has confirmed the request, so the caller waits for the result
	s.down(p, 1)
	s.want("Ask=>1")
	s.on(s.pooled(1), 1, answer(id, 1))
	s.want("replied/yes CallDone")
	if s.calls.Stats().Caller.Unconfirmed != 0 {
		t.Errorf("%d unconfirmed requests remain", s.calls.Stats().Caller.Unconfirmed)
	}
}

func TestUnconfirmedRequestsAreLimited(t *testing.T) {
	s := newSingle(t, 8, func(c *Config) { c.Caller.Requests.Unconfirmed = 2 })
	ids := callEach(s, 1, 2, 3, 4, 5, 6)
	s.want("Ask=>1 Ask=>2")
	s.on(s.pooled(1), 1, protocol.Answer{ID: ids[1], Node: nodeID(1)})
	ids[3] = outputs[protocol.Ask](s)[0].Call.ID
	s.want("Ask=>3") // a slow handler does not delay other requests
	s.on(s.pooled(2), 2, answer(ids[2], 2))
	s.want("replied/yes Ask=>4")
	s.failed(3, protocol.Ask{Call: protocol.Call{ID: ids[3]}})
	s.want("Ask=>5") // 3 pauses before it is tried again
	s.do(func(out *protocol.Out) { s.calls.Cancel(s.now, 1, out) })
	for _, c := range outputs[protocol.Cancel](s) {
		if c.ID.Target == nodeID(6) {
			t.Error("a node that was never asked got a cancel")
		}
	}
	if s.calls.Stats().Caller.Unconfirmed != 0 {
		t.Errorf("%d asks remain", s.calls.Stats().Caller.Unconfirmed)
	}
	callEach(s, 7)
	s.did()
	if s.calls.Stats().Caller.Unconfirmed != 1 {
		t.Errorf("%d asks", s.calls.Stats().Caller.Unconfirmed)
	}
}

func TestAQueuedRequestIsReportedAsNotAttempted(t *testing.T) {
	s := newSingle(t, 4, func(c *Config) { c.Caller.Requests.Unconfirmed = 1 })
	s.ask(protocol.StartCall{Budget: 100 * time.Millisecond, Select: protocol.Selector{IDs: []peer.ID{nodeID(1), nodeID(2)}}})
	s.pass(time.Second)
	v := outputs[protocol.CallVerdict](s)
	if len(v) != 2 || v[1].Verdict != protocol.NotAttempted || v[1].Executed != protocol.ExecutedNo || v[1].Attempts != 0 {
		t.Errorf("verdicts %+v", v)
	}
}

func TestFetchesOfLargeRepliesAreLimited(t *testing.T) {
	s := newSingle(t, 8, func(c *Config) { c.Caller.Requests.Fetches = 2 })
	s.linked(1)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.did()
	e := protocol.Echo{ID: id, Round: 1}
	for i := 2; i < 7; i++ {
		e.Receipts = append(e.Receipts, protocol.Receipt{Node: nodeID(i), Parent: nodeID(1), Round: 1})
		e.Results = append(e.Results, protocol.NodeResult{Node: nodeID(i), Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Size: 9000}})
	}
	s.from(1, e)
	s.want("Ask=>2 Ask=>3")
	s.on(s.pooled(2), 2, answer(id, 2))
	s.want("replied/yes Ask=>4")
	// 3 cannot be reached. It is known that its handler ran, and the next reply is fetched.
	s.failed(3, protocol.Ask{Call: protocol.Call{ID: id}})
	s.did()
	s.pass(2 * direct.Patience)
	s.pass(direct.Retry)
	s.failed(3, protocol.Ask{Call: protocol.Call{ID: id}})
	s.from(1, protocol.Helpless{ID: id, Target: nodeID(3)})
	lost := false
	for _, v := range outputs[protocol.CallVerdict](s) {
		lost = lost || v.Node == nodeID(3) && v.Verdict == protocol.ResultLost && v.Executed == protocol.ExecutedYes
	}
	next := false
	for _, o := range s.out {
		if to, ok := o.(protocol.SendTo); ok && to.Peer.ID == nodeID(5) {
			next = true
		}
	}
	if !lost || !next {
		t.Errorf("the reply is lost: %v; the next is fetched: %v", lost, next)
	}
}

// A target has a large reply, which waits to be fetched. If it goes down, its handler has still run.
func TestAReplyThatWaitsToBeFetchedCountsAsExecuted(t *testing.T) {
	s := newSingle(t, 5, func(c *Config) { c.Caller.Requests.Fetches = 1 })
	s.linked(1)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.did()
	e := protocol.Echo{ID: id, Round: 1, Final: true, Spread: true, Results: results(id, 1, true, 1).Results}
	for i := 2; i < 5; i++ {
		e.Results = append(e.Results, protocol.NodeResult{Node: nodeID(i), Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Size: 9000}})
	}
	s.from(1, e)
	s.want("replied/yes Ask=>2")
	gone := &protocol.Member{Entry: s.roster.Members[4].Entry, Status: protocol.StatusDown, Since: s.now, Why: "certified"}
	s.do(func(out *protocol.Out) {
		s.calls.MemberChanged(s.now, protocol.MemberChange{Kind: protocol.ChangeDown, Member: gone}, out)
	})
	s.want("result_lost/yes")
}

func TestASecondResultOfATargetIsIgnored(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1)
	id := callAll(s)
	s.from(1, protocol.Echo{ID: id, Round: 1, Final: true, Spread: true, Results: results(id, 1, true, 1).Results})
	s.want("Call>1 replied/yes Ask=>2")
	s.on(s.pooled(2), 2, answer(id, 2))
	if v := outputs[protocol.CallVerdict](s); v[0].Attempts != 2 { // forwarded, and directly
		t.Errorf("%d attempts", v[0].Attempts)
	}
	s.want("replied/yes CallDone")
	s.on(s.pooled(2), 2, answer(id, 2))
	s.want("")
}

func TestACallOnTheCallersNodeIsOneAttempt(t *testing.T) {
	for _, sel := range []protocol.Selector{{IDs: []peer.ID{nodeID(0)}}, {}} {
		s := newSingle(t, 2)
		s.linked(1)
		s.ask(protocol.StartCall{Select: sel})
		s.result(outputs[protocol.Dispatch](s)[0].ID, reply("x"))
		for _, v := range outputs[protocol.CallVerdict](s) {
			if v.Node == nodeID(0) && v.Attempts != 1 {
				t.Errorf("%d attempts", v.Attempts)
			}
		}
	}
}

func TestAHandlerThatHangsOnTheCallersNodeTimesOut(t *testing.T) {
	s := newSingle(t, 1)
	s.ask(protocol.StartCall{})
	s.pass(10*time.Second + echo.Flush)
	v := outputs[protocol.CallVerdict](s)
	if len(v) != 1 || v[0].Verdict != protocol.TimedOut || v[0].Executed != protocol.ExecutedMaybe {
		t.Errorf("it got %+v", v)
	}
	s.pass(time.Minute)
	if s.calls.Stats().Receiver.Known != 0 || s.calls.Stats().Receiver.Open != 0 || s.calls.Stats().Caller.Kept != 0 {
		t.Error("something of the call remains")
	}
}

func TestCallsBeyondTheLimitAreRefused(t *testing.T) {
	s := newSingle(t, 2, func(c *Config) { c.Caller.OpenMax = 1 })
	s.ask(protocol.StartCall{})
	s.did()
	s.ask(protocol.StartCall{})
	s.want("CallRefused")
}

// Node 2 announces a large reply to each call, and does not send it. The replies of node 3 do not wait for it.
func TestOneNodeDoesNotDelayTheLargeRepliesOfOthers(t *testing.T) {
	s := newSingle(t, 4, func(c *Config) { c.Caller.Requests.Fetches = 4 })
	s.linked(1)
	for range 6 {
		id := callAll(s)
		s.from(1, took(id, 1))
		s.did()
		e := protocol.Echo{ID: id, Round: 1}
		for node, size := range map[int]uint32{2: 1 << 31, 3: 9000} {
			e.Receipts = append(e.Receipts, protocol.Receipt{Node: nodeID(node), Parent: nodeID(1), Round: 1})
			e.Results = append(e.Results, protocol.NodeResult{Node: nodeID(node), Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Size: size}})
		}
		s.from(1, e)
		fetched := 0
		for _, o := range s.out {
			if to, ok := o.(protocol.SendTo); ok && to.Peer.ID == nodeID(3) {
				fetched++
			}
		}
		if fetched != 1 {
			t.Fatalf("%d replies of node 3 are fetched, want 1", fetched)
		}
		s.on(s.pooled(3), 3, answer(id, 3))
	}
}
