package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestEachDirectRequestGetsAnAnswer(t *testing.T) {
	s := newSingle(t, 4)
	a, b := s.pooled(1), s.pooled(2)
	ask := s.direct(1, 1)
	s.on(a, 1, ask)
	s.want("Answer>1001 Dispatch")
	s.on(a, 1, ask)
	s.on(b, 2, ask)
	s.want("Answer>1001 Answer>1002")
	s.result(ask.Call.ID, reply("x"))
	s.want("Answer>1001 Answer>1002")
	s.on(b, 2, ask)
	if r := outputs[protocol.Answer](s)[0].Result; r == nil || string(r.Result.Payload) != "x" {
		t.Error("the kept result is not returned")
	}
	s.pass(time.Minute)
	s.did()
	s.on(b, 2, ask)
	if r := outputs[protocol.Answer](s)[0].Result; r == nil || r.Result.Executed != protocol.ExecutedMaybe {
		t.Errorf("of a forgotten call it says %+v, want that it may have run", r)
	}
}

func TestADirectRequestForACanceledCallGetsAnAnswer(t *testing.T) {
	s := newSingle(t, 3)
	p := s.pooled(1)
	ask := s.direct(1, 1)
	s.on(p, 1, ask)
	s.on(p, 1, protocol.Cancel{ID: ask.Call.ID})
	s.did()
	s.on(p, 1, ask)
	if a := outputs[protocol.Answer](s); len(a) != 1 || a[0].Result == nil || a[0].Result.Result.Executed != protocol.ExecutedMaybe {
		t.Errorf("it is answered %+v", a)
	}
}

func TestANodeThatRanADirectRequestForwardsTheCallLater(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.on(s.pooled(1), 1, protocol.Ask{Call: m})
	s.want("Answer>1001 Dispatch")
	s.result(m.ID, reply("x"))
	s.did()
	s.from(2, m)
	s.want("CallAccepted>2 Call>1")
	s.from(1, m)
	if e := outputs[protocol.Echo](s); len(e) != 1 || len(e[0].Results) != 1 {
		t.Errorf("it echoes %+v", e)
	}
	if s.calls.Stats().Receiver.Open != 0 || s.calls.Stats().Receiver.OpenBytes != 0 {
		t.Error("it counts as open for ever")
	}
}

func TestStatusRequestRunsNothing(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1)
	m := s.call(2, 1)
	stage := func(want protocol.Stage) {
		t.Helper()
		s.did()
		s.from(1, protocol.StatusAsk{ID: m.ID})
		if a := outputs[protocol.StatusAnswer](s); len(a) != 1 || a[0].Stage != want || (a[0].Result != nil) != (want == protocol.StageFinished) {
			t.Errorf("it says %+v, want %v", a, want)
		}
	}
	stage(0)
	s.from(1, m)
	stage(protocol.StageStarted)
	s.result(m.ID, reply("x"))
	stage(protocol.StageFinished)
}

func TestHelperReturnsTheAnswerOrTheFailure(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1, 2)
	help := func(i int, seq uint64) protocol.Help {
		m := s.call(i, seq)
		m.ID.Target = nodeID(4)
		return protocol.Help{Target: s.info(4), Ask: protocol.Ask{Call: m, Via: nodeID(0)}}
	}
	s.from(1, help(1, 1))
	s.want("Ask=>4")
	id := help(1, 1).Ask.Call.ID
	pool := s.pooled(4)
	s.on(pool, 4, protocol.Answer{ID: id, Node: nodeID(4)})
	s.want("Answer>1")
	r := reply("x")
	s.on(pool, 4, protocol.Answer{ID: id, Node: nodeID(4), Result: &protocol.NodeResult{Node: nodeID(4), Result: r}})
	s.want("Answer>1")
	s.down(pool, 4)
	s.want("") // there is nothing to return any more

	h := help(1, 2)
	s.from(1, h)
	s.failed(4, h.Ask)
	s.want("Ask=>4 Helpless>1")
	s.from(1, help(1, 3))
	s.did()
	s.down(s.pooled(4), 4) // the connection to the target breaks
	s.want("Helpless>1")
	s.from(2, help(2, 1))
	s.down(2, 2)
	s.did()
	if s.calls.Stats().Helping != 0 {
		t.Error("it helps somebody who is gone")
	}
	for seq := range uint64(direct.HelpMax + 1) {
		s.from(1, help(1, 10+seq))
	}
	if n := len(outputs[protocol.Helpless](s)); n != 1 || s.calls.Stats().Helping != direct.HelpMax {
		t.Errorf("beyond the bound %d are refused and %d are helped", n, s.calls.Stats().Helping)
	}
	s.pass(time.Minute)
	s.did()
	s.from(1, help(1, 5000))
	s.want("Ask=>4") // the deadlines of the others have passed
}

func TestALargeRequestIsFetchedFromTheNextSource(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3, 4)
	m := s.call(5, 1, func(m *protocol.Call) { m.Size = 5000 })
	s.from(1, m)
	s.want("CallAccepted>1 Pull>1")
	s.from(2, m)
	s.from(3, m)
	s.want("CallDuplicate>2 CallDuplicate>3")
	s.from(4, protocol.Pull{ID: m.ID}) // it waits until this node has the request
	s.want("")
	s.from(1, protocol.CallBody{ID: m.ID, Gone: true})
	s.want("Pull>2")
	s.down(2, 2)
	s.want("Pull>3")
	s.from(3, protocol.CallBody{ID: m.ID, Payload: []byte("short")})
	s.want("Pull=>5") // no neighbor is left
	s.down(s.pooled(5), 5)
	s.want("Pull=>5")
	s.from(3, protocol.CallBody{ID: m.ID, Payload: make([]byte, 5000)})
	s.want("Call>4 CallBody>4 Dispatch") // 1 to 3 have the call
	s.from(4, protocol.Pull{ID: m.ID})
	s.want("CallBody>4")
	s.result(m.ID, reply("x"))
	s.from(4, results(m.ID, 1, true, 4))
	s.did()
	s.from(4, protocol.Pull{ID: m.ID})
	if b := outputs[protocol.CallBody](s); len(b) != 1 || !b[0].Gone || s.calls.Stats().Receiver.OpenBytes != 0 {
		t.Error("a finished call still holds its request")
	}
}

// The node that the call came from does not send the request. The node fetches it from another one, and then reports to the
// caller, because its parent would be slow to return the result, too.
func TestALargeRequestIsFetchedFromASecondSourceIfTheFirstIsSlow(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1, 2, 3)
	m := s.call(4, 1, func(m *protocol.Call) { m.Size = 10 << 10 })
	s.from(1, m)
	s.from(2, m)
	s.want("CallAccepted>1 Pull>1 CallDuplicate>2")
	const patience = 108 * time.Millisecond // 100 ms, and four times a round trip and 10 KiB at 10 MB/s
	s.pass(patience - time.Millisecond)
	s.did()
	s.pass(time.Millisecond)
	s.want("Pull>2")
	s.from(2, protocol.CallBody{ID: m.ID, Payload: make([]byte, m.Size)})
	s.want("Echo>1 Call>3 Dispatch")
	s.result(m.ID, reply("x"))
	s.from(3, results(m.ID, 1, true, 3))
	s.want("OrphanResults=>4")
	s.from(1, protocol.CallBody{ID: m.ID, Payload: make([]byte, m.Size)})
	s.want("")
}

func TestALargeRequestWaitsForANewSource(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2)
	m := s.call(3, 1, func(m *protocol.Call) { m.Size = 5000 })
	s.from(1, m)
	s.did()
	s.down(1, 1)
	if got := s.did(); got != "OrphanResults=>3 Pull=>3" {
		t.Fatalf("an orphan without the request does %s", got)
	}
	s.failed(3, protocol.Pull{ID: m.ID})
	s.want("")
	s.from(2, m)
	s.want("CallDuplicate>2 Pull>2")
	s.on(s.pooled(3), 3, protocol.Ask{Call: s.call(3, 1, func(m *protocol.Call) { m.Request.Payload = make([]byte, 5000) })})
	s.want("Answer>1003 Dispatch") // the direct request contains it
}

func TestACallWhoseRequestDoesNotArriveIsNotRun(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1)
	m := s.call(1, 1, func(m *protocol.Call) { m.Size = 5000 })
	s.from(1, m)
	s.pass(m.Remaining + echo.Flush)
	for _, e := range outputs[protocol.Echo](s) {
		if e.Final && (len(e.Results) != 1 || e.Results[0].Result.Executed != protocol.ExecutedNo) {
			t.Errorf("it says %+v", e)
		}
	}
	s.did()
	s.from(1, protocol.CallBody{ID: m.ID, Payload: make([]byte, 5000)})
	s.want("")
}

func TestANodeThatDoesNotRunTheCallFetchesTheRequestOnlyForOthers(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1, func(m *protocol.Call) { m.Size, m.Select.Group = 5000, "g" })
	s.from(1, m)
	s.want("CallAccepted>1 Call>2")
	s.from(2, protocol.Pull{ID: m.ID})
	s.want("Pull>1")
	s.from(1, protocol.CallBody{ID: m.ID, Payload: make([]byte, 5000)})
	s.want("CallBody>2")
}

func TestOfALargeReplyOnlyTheSizeIsForwarded(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.from(2, m)
	large := string(make([]byte, echo.InlineReply+1))
	s.result(m.ID, reply(large))
	r := outputs[protocol.Echo](s)[0].Results[0].Result
	if len(r.Payload) != 0 || int(r.Size) != len(large) {
		t.Errorf("%d bytes go up for a size of %d", len(r.Payload), r.Size)
	}
	s.did()
	s.on(s.pooled(1), 1, protocol.Ask{Call: m})
	if a := outputs[protocol.Answer](s); len(a[0].Result.Result.Payload) != len(large) {
		t.Error("asked directly it does not give the payload")
	}
}

func TestRelayForwardsALimitedAmountOfReplies(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.from(2, m) // the last report waits for the handler
	const each = 8000
	carried := 0
	for i := range 20 {
		s.from(1, protocol.Echo{ID: m.ID, Round: 1, Results: []protocol.NodeResult{{Node: nodeID(10 + i), Result: reply(string(make([]byte, each)))}}})
		s.pass(5 * time.Millisecond)
	}
	for _, e := range outputs[protocol.Echo](s) {
		for _, r := range e.Results {
			if carried += len(r.Result.Payload); r.Result.Size != each {
				t.Error("the size is lost")
			}
		}
	}
	if carried > echo.RelayBytes || carried < echo.RelayBytes-each {
		t.Errorf("it carried %d bytes, want nearly %d", carried, echo.RelayBytes)
	}
}

func TestAReplyThatWasDroppedIsReportedAsLost(t *testing.T) {
	s := newSingle(t, 3, func(c *Config) { c.Receiver.KeptBytes = 10 })
	p := s.pooled(1)
	first, second := s.direct(1, 1), s.direct(1, 2)
	s.on(p, 1, first)
	s.on(p, 1, second)
	s.result(first.Call.ID, reply("sixsix"))
	s.result(second.Call.ID, reply("sixsix"))
	s.did()
	s.on(p, 1, first)
	s.on(p, 1, second)
	a := outputs[protocol.Answer](s)
	if r := a[0].Result.Result; r.Outcome != protocol.ResultLost || r.Executed != protocol.ExecutedYes || r.Size != 0 {
		t.Errorf("of the evicted reply it says %+v", r)
	}
	if r := a[1].Result.Result; r.Outcome != protocol.Replied || s.calls.Stats().Receiver.KeptBytes != 6 {
		t.Errorf("the newer reply is %+v, %d bytes are kept", r, s.calls.Stats().Receiver.KeptBytes)
	}
}

func TestADroppedReplyOfSeveralWorkersKeepsItsExecuted(t *testing.T) {
	s := newSingle(t, 3, func(c *Config) { c.Receiver.KeptBytes = 10 })
	p := s.pooled(1)
	first, second := s.direct(1, 1), s.direct(1, 2)
	s.on(p, 1, first)
	s.on(p, 1, second)
	s.result(first.Call.ID, joined("sixsix"))
	s.result(second.Call.ID, joined("sixsix"))
	s.did()

	s.on(p, 1, first)

	r := outputs[protocol.Answer](s)[0].Result.Result
	if r.Outcome != protocol.ResultLost || r.Executed != protocol.ExecutedMaybe {
		t.Errorf("the result of the dropped reply is %+v", r)
	}
}

// A window that was dropped may have seen a call that arrives late. Such a call does not run.
func TestACallOlderThanADroppedWindowDoesNotRun(t *testing.T) {
	s := newSingle(t, 40, func(c *Config) { c.Receiver.CallersMax = 20 })
	s.linked(1)
	early := s.call(39, 1, func(m *protocol.Call) { m.Elapsed = time.Second })
	for i := 2; i < 22; i++ {
		s.from(1, s.call(i, 1))
	}
	s.did()
	s.from(1, early)
	s.want("CallDuplicate>1") // no window is idle
	late := s.call(2, 1)
	s.pass(2 * time.Minute)
	s.did()
	s.calls.Timing(s.now, 1, time.Millisecond, 0) // as pings do
	s.from(1, s.call(30, 1))                      // half of the windows are dropped
	s.want("CallAccepted>1 Dispatch")
	late.Elapsed, late.Remaining, late.Stamp = s.now.Sub(time.Unix(5000, 0).Add(time.Hour)), time.Hour, s.calls.links.Clock(s.now)
	s.from(1, late)
	s.want("CallDuplicate>1")
	s.from(1, s.call(31, 1))
	s.want("CallAccepted>1 Dispatch")
	if n := s.calls.Stats().Receiver.Callers; n > 20 {
		t.Errorf("%d windows", n)
	}
}

// A caller whose window was dropped gets a new one with its next call. The new window has not seen the earlier calls.
func TestANewWindowOfACallerDoesNotRunOldCalls(t *testing.T) {
	s := newSingle(t, 6, func(c *Config) { c.Receiver.CallersMax, c.Receiver.CallsMax = 2, 2 })
	s.linked(1)
	ran := s.call(2, 1, func(m *protocol.Call) { m.Remaining = time.Hour })
	began := s.now
	s.from(1, ran)
	s.result(ran.ID, reply("x"))
	s.from(1, s.call(3, 1)) // the table is full, so the first call is removed
	s.from(1, s.call(3, 2))
	s.pass(2 * time.Minute)
	s.calls.Timing(s.now, 1, time.Millisecond, 0) // as pings do
	s.from(1, s.call(4, 1))                       // there are too many windows, so the oldest one is dropped
	s.pass(time.Second)
	s.from(1, s.call(2, 2))
	s.did()
	ran.Elapsed, ran.Stamp = s.now.Sub(began), s.calls.links.Clock(s.now)
	ran.Remaining -= ran.Elapsed
	s.from(1, ran)
	s.want("CallDuplicate>1")
}

func TestTheWindowOfARunningCallIsKept(t *testing.T) {
	s := newSingle(t, 10, func(c *Config) { c.Receiver.CallersMax = 2 })
	s.linked(1)
	s.from(1, s.call(2, 1, func(m *protocol.Call) { m.Remaining = time.Hour }))
	s.from(1, s.call(3, 1))
	s.pass(2 * time.Minute)
	s.calls.Timing(s.now, 1, time.Millisecond, 0) // as pings do
	s.did()
	s.from(1, s.call(4, 1))
	s.from(1, s.call(2, 1, func(m *protocol.Call) { m.Elapsed, m.Remaining = 2*time.Minute, time.Minute }))
	s.want("CallAccepted>1 Dispatch CallDuplicate>1")
	if n := s.calls.Stats().Receiver.Callers; n != 2 {
		t.Errorf("%d windows, want those of 2 and 4", n)
	}
}

func TestNumbersOfDirectCallsAreNeverUsedTwice(t *testing.T) {
	s := newSingle(t, 60, func(c *Config) { c.Caller.TargetsMax = 20 })
	last := map[peer.ID]uint64{}
	for round := range 3 {
		for i := 1; i < 60; i++ {
			s.ask(protocol.StartCall{Select: protocol.Selector{IDs: []peer.ID{nodeID(i)}}})
			a := outputs[protocol.Ask](s)
			id := a[0].Call.ID
			if id.Seq <= last[nodeID(i)] || a[0].Call.Oldest != id.Seq {
				t.Fatalf("round %d: number %d after %d, oldest %d", round, id.Seq, last[nodeID(i)], a[0].Call.Oldest)
			}
			last[nodeID(i)] = id.Seq
			s.on(s.pooled(i), i, protocol.Answer{ID: id, Node: nodeID(i), Result: &protocol.NodeResult{Node: nodeID(i), Result: reply("x")}})
			s.did()
		}
	}
}

func TestARelayCarriesMoreRepliesWhileThereIsRoomButRepeatsOnlyTheFirst(t *testing.T) {
	const each, count = 8000, 20
	hasRoom := true
	s := newSingle(t, 4, func(c *Config) { c.Receiver.MayCarry = func(protocol.LinkID, int) bool { return hasRoom } })
	s.linked(1, 2)
	m := s.call(3, 1)
	s.from(1, m)
	next := 10
	gather := func() {
		s.did()
		for range count {
			next++
			result := protocol.NodeResult{Node: nodeID(next), Result: reply(string(make([]byte, each)))}
			s.from(2, protocol.Echo{ID: m.ID, Round: 1, Results: []protocol.NodeResult{result}})
		}
		s.pass(echo.AliveMin)
	}
	expect := func(when string, wantResults, wantReplies int) {
		t.Helper()
		echoes := outputs[protocol.Echo](s)
		for _, o := range outputs[protocol.OrphanResults](s) {
			echoes = append(echoes, o.Echo)
		}
		results, replies := 0, 0
		for _, e := range echoes {
			for _, r := range e.Results {
				results += int(r.Result.Size) / each
				replies += len(r.Result.Payload) / each
			}
		}
		if results != wantResults || replies != wantReplies {
			t.Errorf("%s, it sent %d results with %d replies, want %d with %d",
				when, results, replies, wantResults, wantReplies)
		}
		if held := s.calls.Stats().Receiver.GatheredBytes; held > echo.RelayBytes*5/4 {
			t.Errorf("%s, it holds %d bytes", when, held)
		}
	}
	gather()
	expect("with room", count, count)
	hasRoom = false
	gather()
	expect("without room", count, 0)
	hasRoom = true
	s.did()
	s.down(1, 1)
	expect("after the loss of its parent", 2*count, echo.RelayBytes/each)
	gather()
	expect("as an orphan", count, 0)
}
