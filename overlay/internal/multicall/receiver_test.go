package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestOrderOfReceiptCallAndHandler(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	s.from(1, s.call(1, 1))
	s.want("CallAccepted>1 Call>2 Call>3 Dispatch")
}

func TestEachCallMessageGetsOneReply(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3)
	m := s.call(5, 1)
	s.from(1, m)
	s.did()
	s.linked(4)
	s.from(2, m)
	s.want("") // it crosses the CALL of this node
	s.from(2, m)
	s.want("CallDuplicate>2")
	s.from(4, m)
	s.want("CallDuplicate>4") // this link is not a branch
	s.from(1, m)
	s.want("CallDuplicate>1")
	s.from(3, protocol.CallDuplicate{ID: m.ID, Round: 1})
	s.result(m.ID, reply("x"))
	s.want("Echo>1")
	s.from(2, m)
	s.want("CallDuplicate>2") // the call has finished
	s.pass(time.Minute)
	if s.calls.Stats().Receiver.Known != 0 {
		t.Fatal("the call is not forgotten")
	}
	s.from(2, m)
	s.want("CallDuplicate>2") // the call is no longer in the table
}

func TestTheLastReportWaitsForAllLinksAndTheHandler(t *testing.T) {
	for name, last := range map[string]func(*single, protocol.CallID){
		"the handler": func(s *single, id protocol.CallID) { s.result(id, reply("x")) },
		"a child":     func(s *single, id protocol.CallID) { s.from(3, results(id, 1, true, 3)) },
		"a crossing":  func(s *single, _ protocol.CallID) { s.from(2, s.call(1, 1)) },
		"a break":     func(s *single, _ protocol.CallID) { s.down(4, 4) },
	} {
		s := newSingle(t, 5)
		s.linked(1, 2, 3, 4)
		m := s.call(1, 1)
		s.from(1, m)
		s.from(3, protocol.CallAccepted{ID: m.ID, Round: 1})
		if name != "the handler" {
			s.result(m.ID, reply("x"))
		}
		if name != "a child" {
			s.from(3, results(m.ID, 1, true, 3))
		}
		if name != "a crossing" {
			s.from(2, m)
		}
		if name != "a break" {
			s.down(4, 4)
		}
		s.pass(10 * time.Millisecond)
		for _, e := range outputs[protocol.Echo](s) {
			if e.Final {
				t.Errorf("it echoed before %s", name)
			}
		}
		s.did()
		last(s, m.ID)
		s.want("Echo>1")
	}
}

// TestOnlyADirectCallProvesItsCaller: other nodes can change what they forward, and can send calls in the name of others.
func TestOnlyADirectCallProvesItsCaller(t *testing.T) {
	large := func(m *protocol.Call) { m.Size = 10 << 10 }
	body := func(id protocol.CallID) protocol.CallBody {
		return protocol.CallBody{ID: id, Payload: make([]byte, 10<<10)}
	}
	for name, c := range map[string]struct {
		direct bool
		send   func(s *single)
	}{
		"the caller sends it":          {true, func(s *single) { s.from(1, s.call(1, 1)) }},
		"the caller asks":              {true, func(s *single) { s.on(s.pooled(3), 3, s.direct(3, 1)) }},
		"another node forwards it":     {false, func(s *single) { s.from(2, s.call(1, 1)) }},
		"another node asks":            {false, func(s *single) { s.on(s.pooled(3), 3, s.direct(1, 1)) }},
		"the caller sends the payload": {true, func(s *single) { s.from(1, s.call(1, 1, large)); s.from(1, body(s.call(1, 1).ID)) }},
		"another one sends it":         {false, func(s *single) { s.from(1, s.call(1, 1, large)); s.from(2, body(s.call(1, 1).ID)) }},
	} {
		s := newSingle(t, 4)
		s.linked(1, 2)
		c.send(s)
		if runs := outputs[protocol.Dispatch](s); len(runs) != 1 || runs[0].Direct != c.direct {
			t.Errorf("%s: %+v, want direct: %t", name, runs, c.direct)
		}
	}
	s := newSingle(t, 2)
	s.linked(1)
	s.from(1, s.call(1, 1, func(m *protocol.Call) { m.From.Name = "another" }))
	if runs := outputs[protocol.Dispatch](s); runs[0].From.Name != s.info(1).Name {
		t.Errorf("the caller is %q, want the name of the connection", runs[0].From.Name)
	}
}

func TestALateReceiptChangesNothing(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.from(2, results(m.ID, 1, true, 2))
	s.from(2, protocol.CallAccepted{ID: m.ID, Round: 1})
	s.did()
	s.result(m.ID, reply("x"))
	s.want("Echo>1")
}

func TestEachHopHasLessTime(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.now = s.now.Add(20 * time.Millisecond) // the message needs this time
	s.from(1, m)
	age := 20*time.Millisecond + 500*time.Microsecond // the clock of the other node is known to half a round trip
	age += 20 * time.Microsecond                      // and the clocks may have drifted
	calls, runs := outputs[protocol.Call](s), outputs[protocol.Dispatch](s)
	if want := m.Remaining - age; runs[0].Budget != want {
		t.Errorf("the handler has %v, want %v", runs[0].Budget, want)
	}
	if want := m.Remaining - age - 2*time.Millisecond - 2*echo.Flush; calls[0].Remaining != want || calls[0].Elapsed != age {
		t.Errorf("the child has %v after %v, want %v after %v", calls[0].Remaining, calls[0].Elapsed, want, age)
	}
}

func TestACallThatArrivesTooLateIsRejected(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	m := s.call(1, 1, func(m *protocol.Call) { m.Remaining = time.Microsecond })
	s.from(1, m)
	e := outputs[protocol.Echo](s)
	s.want("CallAccepted>1 Echo>1")
	if r := e[0].Results[0].Result; r.Outcome != protocol.Rejected || r.Executed != protocol.ExecutedNo {
		t.Errorf("it said %v, executed %v", r.Outcome, r.Executed)
	}
	s.from(2, protocol.Ask{Call: m})
	a := outputs[protocol.Answer](s)
	if a[0].Result == nil || a[0].Result.Result.Executed != protocol.ExecutedNo {
		t.Error("the refusal is not repeated to a later copy")
	}
}

func TestALateCopyOfARunningCallIsNotRejected(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.pass(m.Remaining + time.Second)
	s.did()
	s.from(2, protocol.Ask{Call: m})
	if a := outputs[protocol.Answer](s); len(a) != 1 || a[0].Result != nil {
		t.Fatalf("a late asker is answered %+v, want a receipt", a)
	}
	s.result(m.ID, reply("x"))
	if a := outputs[protocol.Answer](s); len(a) != 2 || a[1].Result.Result.Executed != protocol.ExecutedYes {
		t.Error("the asker was not told the result")
	}
}

func TestTheSecondRoundDoesNotRunTheCallAgain(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	star := func(m *protocol.Call) { m.Round = 0; m.Request.Payload = []byte("body") }
	s.from(1, s.call(1, 1, star))
	s.want("Dispatch") // CALL_ACCEPTED follows later if there is no reply
	s.pass(echo.ReceiptAfter)
	s.want("CallAccepted>1")
	m := s.call(1, 1, func(m *protocol.Call) { m.Request.Payload = []byte("body") })
	s.result(m.ID, reply("kept"))
	s.want("Echo>1")
	s.from(2, m)
	if c := outputs[protocol.Call](s); len(c) != 2 || string(c[0].Request.Payload) != "body" || c[0].Round != 1 {
		t.Errorf("it passes on %+v", c)
	}
	s.want("CallAccepted>2 Call>1 Call>3")
	s.from(1, s.call(1, 1, star))
	s.want("CallDuplicate>1") // an earlier round
	s.from(1, m)
	s.from(3, m)
	e := outputs[protocol.Echo](s)
	s.want("Echo>2")
	if len(e[0].Results) != 1 || string(e[0].Results[0].Result.Payload) != "kept" {
		t.Errorf("the kept result is not echoed: %+v", e)
	}
}

func TestReceiptsOfAnEarlierRoundAreNotForwarded(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2)
	m := s.call(3, 1)
	s.from(1, m)
	s.from(2, protocol.Echo{ID: m.ID, Round: 0, Receipts: receipts([2]int{3, 2}), Results: results(m.ID, 0, false, 3).Results})
	s.pass(echo.Flush)
	for _, e := range outputs[protocol.Echo](s) {
		if len(e.Receipts) != 1 || len(e.Results) != 1 {
			t.Errorf("it passes on %+v", e)
		}
	}
}

func TestAnExcludedNodeOnlyForwards(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1, func(m *protocol.Call) { m.Excluded = append(m.Excluded, nodeID(0)) })
	s.from(1, m)
	s.want("CallAccepted>1 Call>2")
	s.from(2, m)
	if e := outputs[protocol.Echo](s); len(e[0].Results) != 0 || len(e[0].Receipts) != 1 {
		t.Errorf("it says %+v", e[0])
	}
	s.want("Echo>1")
}

func TestCancelGoesToUnresolvedBranches(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3, 4, 5)
	m := s.call(1, 1)
	s.from(1, m)
	s.from(2, m)
	s.from(3, protocol.CallAccepted{ID: m.ID, Round: 1})
	s.from(4, protocol.CallDuplicate{ID: m.ID, Round: 1})
	s.did()
	s.from(1, protocol.Cancel{ID: m.ID})
	s.want("CancelDispatch Cancel>3 Cancel>5")
	s.from(5, m)
	s.from(5, s.call(1, 1, func(m *protocol.Call) { m.Round = 2 }))
	s.want("CallDuplicate>5")
	s.result(m.ID, reply("x"))
	s.want("")
	if s.calls.Stats().Receiver.Open != 0 {
		t.Error("it is still open")
	}
}

func TestACallThatWasCanceledBeforeItArrivedDoesNotRun(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	s.from(1, protocol.Cancel{ID: s.call(1, 7).ID})
	s.from(2, s.call(1, 7))
	s.want("CallDuplicate>2")
	s.from(2, s.call(1, 8))
	s.want("CallAccepted>2 Call>1 Dispatch")
}

func TestCallsWithAnInvalidNumberDoNotRun(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	oldest := func(n uint64) func(*protocol.Call) { return func(m *protocol.Call) { m.Oldest = n } }
	s.from(1, s.call(1, 5, oldest(4)))
	s.want("CallAccepted>1 Call>2 Dispatch")
	s.from(1, s.call(1, 3, oldest(3)))
	s.want("CallDuplicate>1")
	s.from(1, s.call(1, 6, oldest(6))) // the caller has finished call 5
	s.want("CancelDispatch CallAccepted>1 Call>2 Dispatch")
	if s.calls.Stats().Receiver.Known != 1 {
		t.Error("what its caller has finished is not forgotten")
	}
}

func TestReasonsForRejection(t *testing.T) {
	refused := func(why string, set func(*single, *protocol.Call)) {
		t.Helper()
		s := newSingle(t, 3)
		s.linked(1, 2)
		m := s.call(1, 1)
		set(s, &m)
		s.from(1, m)
		s.from(2, m)
		e := outputs[protocol.Echo](s)
		if got := s.did(); got != "CallAccepted>1 Call>2 Echo>1" {
			t.Fatalf("%s: it did %s", why, got)
		}
		if r := e[0].Results[0].Result; r.Outcome != protocol.Rejected || r.Executed != protocol.ExecutedNo || r.Reason != why {
			t.Errorf("it said %v, %v: %s, want %s", r.Outcome, r.Executed, r.Reason, why)
		}
	}
	refused("the node is not selected by the call's targets", func(_ *single, m *protocol.Call) { m.Select.Group = "g" })
	refused("the node is leaving the cluster", func(s *single, _ *protocol.Call) { s.calls.Leave() })
	refused("the node is draining and accepts no new calls", func(s *single, _ *protocol.Call) { s.roster.Members[0].Entry.Draining = true })
	refused("the node started after the call", func(_ *single, m *protocol.Call) { m.Elapsed = 2 * time.Hour })
}

func TestAtTheDeadlineARelayReportsWhatIsMissing(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	m := s.call(1, 1)
	s.from(1, m)
	s.from(2, protocol.CallAccepted{ID: m.ID, Round: 1})
	s.pass(m.Remaining - time.Second)
	s.did()
	s.pass(time.Second + echo.Flush)
	var pending []protocol.PeerReport
	for _, e := range outputs[protocol.Echo](s) {
		for _, x := range e.PeerReports {
			if x.Kind == protocol.ReportPending && e.Final {
				pending = append(pending, x)
			}
		}
	}
	if len(pending) != 2 || !pending[0].Received || len(outputs[protocol.CancelDispatch](s)) != 1 {
		t.Errorf("it told %+v, want its child and itself", pending)
	}
}

func TestNoCallsAreForwardedOverADrainingLink(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	s.calls.NeighborDraining(2)
	s.from(1, s.call(1, 1))
	s.want("CallAccepted>1 Call>3 Dispatch")
	s.linked(2)
	s.from(1, s.call(1, 2))
	s.want("CallAccepted>1 Call>2 Call>3 Dispatch")
}

func TestACallBeyondALimitIsRejectedForGood(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"one caller's": func(c *Config) { c.Receiver.OpenMax = 1 },
		"all":          func(c *Config) { c.Receiver.CallsMax = 1 },
		"bytes":        func(c *Config) { c.Receiver.OpenBytes = 7 },
	} {
		s := newSingle(t, 3, change)
		s.linked(1, 2)
		body := func(m *protocol.Call) { m.Request.Payload = []byte("body") }
		first, second := s.call(1, 1, body), s.call(1, 2, body)
		s.from(1, first)
		s.did()
		s.from(1, second)
		e := outputs[protocol.Echo](s)
		if got := s.did(); got != "CallAccepted>1 Echo>1" || e[0].Results[0].Result.Outcome != protocol.Overloaded {
			t.Errorf("%s: it did %s", name, got)
		}
		s.from(2, second)
		s.want("CallDuplicate>2")
		s.result(first.ID, reply("x"))
		s.from(2, first)
		s.did()
		s.from(1, s.call(1, 3, body))
		if got := s.did(); got != "CallAccepted>1 Call>2 Dispatch" {
			t.Errorf("%s: with room again it did %s", name, got)
		}
	}
}

func TestTheLimitOfACallerCountsAllItsCalls(t *testing.T) {
	s := newSingle(t, 3, func(c *Config) { c.Receiver.OpenMax = 2 })
	s.linked(1, 2)
	s.from(1, s.direct(1, 1))
	s.from(1, s.call(1, 1))
	s.did()
	s.from(1, s.direct(1, 2))
	if a := outputs[protocol.Answer](s); len(a) != 1 || a[0].Result == nil || a[0].Result.Result.Outcome != protocol.Overloaded {
		t.Errorf("a direct call beyond the bound got %v", a)
	}
	s.did()
	s.from(1, s.call(1, 2))
	s.want("CallAccepted>1 Echo>1")
	s.from(2, s.call(2, 1)) // the calls of another caller are not counted
	s.want("CallAccepted>2 Call>1 Dispatch")
}
