package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// holds returns what a node still holds of calls, by its name.
func (c *Calls) holds() map[string]int {
	s := c.Stats()
	return map[string]int{
		"own calls": s.Caller.Kept, "own open calls": s.Caller.Open, "unconfirmed requests": s.Caller.Unconfirmed,
		"received calls": s.Receiver.Known, "received open calls": s.Receiver.Open, "bytes of requests": s.Receiver.OpenBytes,
		"kept replies": s.Receiver.Kept, "bytes of replies": s.Receiver.KeptBytes,
	}
}

// TestCallsLeaveNothingBehind makes calls in one hop and individual calls. The nodes hold only the last few of them, and in
// the end none.
func TestCallsLeaveNothingBehind(t *testing.T) {
	now := time.Unix(1000, 0)
	m := newMesh(5, now)
	now = now.Add(time.Hour)
	payload := make([]byte, 100)
	calls := int(quick.Seeds(100_000))
	some := protocol.Selector{IDs: []peer.ID{m.infos[1].ID, m.infos[0].ID, m.infos[3].ID}}
	for i := range calls {
		now = now.Add(50 * time.Microsecond)
		sel := protocol.Selector{}
		if i%3 == 0 {
			sel = some
		}
		m.call(now, uint64(i), sel, payload)
		if i%10_000 != 9_999 {
			continue
		}
		for n, w := range m.nodes {
			for what, k := range w.holds() {
				if k > 1500 || what != "bytes of replies" && k > 20 {
					t.Fatalf("after %d calls node %d holds %d %s", i+1, n, k, what)
				}
			}
		}
	}
	if m.done != calls {
		t.Fatalf("%d calls ended", m.done)
	}
	now = now.Add(time.Minute)
	for n, w := range m.nodes {
		m.step(now, n, func(out *protocol.Out) { w.Wake(now, out) })
		for what, k := range w.holds() {
			if k != 0 {
				t.Errorf("in the end node %d holds %d %s", n, k, what)
			}
		}
	}
}

// A receiver keeps the calls above the oldest open one, and ignores those that are far above it.
func TestALongCallDoesNotKeepLaterMessagesOpen(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1, 2, 3)
	ask := func(mode protocol.Mode) protocol.Call {
		s.did()
		s.ask(protocol.StartCall{Select: protocol.Selector{IDs: []peer.ID{nodeID(3)}}, Request: protocol.Request{Mode: mode}})
		return outputs[protocol.Ask](s)[0].Call
	}
	long := ask(protocol.ModeCall)
	for _, mode := range []protocol.Mode{protocol.ModeDeliver, protocol.ModeCast, protocol.ModeDeliver} {
		m := ask(mode)
		if m.Oldest != m.ID.Seq || protocol.SeriesOf(m.ID.Seq) == protocol.SeriesOf(long.ID.Seq) {
			t.Errorf("%v: number %d has the oldest number %d, and the open call has %d", mode, m.ID.Seq, m.Oldest, long.ID.Seq)
		}
		s.from(3, protocol.Answer{ID: m.ID, Node: nodeID(3), Result: &protocol.NodeResult{Node: nodeID(3), Result: protocol.Result{Outcome: protocol.Replied}}})
	}
}
