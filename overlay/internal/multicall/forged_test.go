package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A hostile node uses the next numbers of node 3, in calls that stay in the table for an hour. A later call of node 3 with such a number does not
// get the result of another call.
func TestACallDoesNotGetTheResultOfAForgedOne(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 3)
	s.from(1, s.direct(3, 1, func(m *protocol.Call) { m.Remaining = time.Hour }))
	s.result(s.direct(3, 1).Call.ID, reply("forged"))
	s.pass(time.Minute)
	s.calls.Timing(s.now, 3, time.Millisecond, 0) // as pings do
	s.did()
	s.from(3, s.direct(3, 1))
	a := outputs[protocol.Answer](s)
	if len(a) != 1 || a[0].Result == nil || !once.IsForgotten(&a[0].Result.Result) {
		t.Errorf("node 3 gets %+v", a)
	}
}

// A call whose payload no node has does not stay open until its deadline. Otherwise a hostile node could use up the limits of others.
func TestACallWithoutItsPayloadEndsSoon(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1)
	s.from(1, s.direct(3, 1, func(m *protocol.Call) { m.Size, m.Remaining = 10<<10, time.Hour }))
	s.want("Answer>1 Pull>1")
	s.down(1, 1)
	s.want("Pull=>3")
	s.failed(3, protocol.Pull{ID: s.direct(3, 1).Call.ID})
	s.pass(20 * time.Second)
	if r := s.calls.Stats().Receiver; r.Open != 0 {
		t.Errorf("%d calls are open", r.Open)
	}
}

// Calls in the name of node 3 that other nodes send do not use up the limit for those that it sends itself.
func TestForgedCallsDoNotUseUpTheLimitOfTheirCaller(t *testing.T) {
	s := newSingle(t, 4, func(c *Config) { c.Receiver.OpenMax = 5 })
	s.linked(1, 3)
	for i := range uint64(10) {
		s.from(1, s.direct(3, 100+i))
	}
	if n := len(outputs[protocol.Dispatch](s)); n != 5 {
		t.Errorf("%d forged calls run, want 5", n)
	}
	s.did()
	for i := range uint64(10) {
		s.from(3, s.direct(3, 200+i))
	}
	if n := len(outputs[protocol.Dispatch](s)); n != 5 {
		t.Errorf("%d calls of node 3 itself run, want 5", n)
	}
}

// After a node has ignored a call, the next call has a number of a new series.
func TestTheNextCallHasAnotherNumberThanAnIgnoredOne(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	next := func(in protocol.StartCall) protocol.CallID {
		s.did()
		s.ask(in)
		if one := outputs[protocol.Ask](s); len(one) > 0 {
			return one[0].Call.ID
		}
		return outputs[protocol.Call](s)[0].ID
	}
	for name, in := range map[string]protocol.StartCall{
		"one node": {Select: protocol.Selector{IDs: []peer.ID{nodeID(3)}}}, "all nodes": {},
	} {
		id := next(in)
		s.from(3, protocol.Answer{ID: id, Node: nodeID(3), Result: &protocol.NodeResult{Node: nodeID(3), Result: once.Forgotten()}})
		if after := next(in); protocol.SeriesOf(after.Seq) == protocol.SeriesOf(id.Seq) || protocol.CountOf(after.Seq) != 1 {
			t.Errorf("%s: number %d follows %d", name, after.Seq, id.Seq)
		}
	}
}

// A node does not send an invalid request for a neighbor, because the target would take it for a hostile node.
func TestANodeForwardsNoInvalidRequestForHelp(t *testing.T) {
	for want, invalid := range map[string]func(*protocol.Call){
		"":                    func(*protocol.Call) {},
		"call_for_wrong_node": func(m *protocol.Call) { m.ID.Target = nodeID(2) },
		"call_invalid_size":   func(m *protocol.Call) { m.Size, m.Request.Payload = 5, make([]byte, 3) },
	} {
		s := newSingle(t, 4)
		s.linked(1, 3)
		m := s.call(1, 1)
		m.ID.Target = nodeID(3)
		invalid(&m)
		s.from(1, protocol.Help{Target: s.info(3), Ask: protocol.Ask{Call: m}})
		ignored := ""
		for _, o := range outputs[protocol.Ignored](s) {
			ignored = o.Why
		}
		if sent := len(outputs[protocol.Ask](s)) > 0; ignored != want || sent != (want == "") {
			t.Errorf("ignored because of %q, want %q; sent: %v", ignored, want, sent)
		}
	}
}

// Otherwise the node would forward an invalid call, and its peers would take it for a hostile one.
func TestAPayloadOfAnotherSizeIsNotForwarded(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2)
	s.from(1, s.call(3, 1, func(m *protocol.Call) { m.Size = 1 }))
	s.from(1, s.call(3, 1, func(m *protocol.Call) { m.Round, m.Request.Payload = 2, []byte("longer") }))
	for _, m := range outputs[protocol.Call](s) {
		if !m.HasValidSize() {
			t.Errorf("a call of size %d is forwarded with %d bytes", m.Size, len(m.Request.Payload))
		}
	}
}
