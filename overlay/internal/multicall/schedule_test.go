package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Whatever fails, each target has exactly one verdict at the deadline (M1, M2). No node runs a call twice (M4), "executed: no"
// is true (M3), and a minute later nothing of the calls is left (M9).
func TestRandomFaultsLeaveOneCorrectVerdictEach(t *testing.T) {
	seen := map[string]int{}
	for seed := range quick.Seeds(4000) {
		w := drawWorld(t, seed)
		calls := w.drawCalls()
		for range w.rng.IntN(7) {
			w.drawFault()
		}
		w.run(9 * time.Second)
		for _, c := range *calls {
			for _, v := range w.settled(c.by, c.ref) {
				seen[v.Verdict.String()+"/"+v.Executed.String()]++
			}
		}
		w.wantNothingLeft()
		for what, n := range w.sent {
			seen[what] += n
		}
		for _, x := range w.nodes {
			seen["widened"] += int(x.calls.Stats().Caller.Widened)
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	t.Log(seen)
	for _, what := range []string{
		"Call", "CallAccepted", "CallDuplicate", "Echo", "OrphanResults", "Cancel", "Pull", "CallBody", "Ask", "Answer", "StatusAsk", "StatusAnswer", "Help", "Helpless",
		"ignored results_of_unknown_call", "ignored call_limit_reached", "ignored call_payload_unavailable", "widened", "replied/yes", "result_lost/yes", "overloaded/no",
		"rejected/no", "timed_out/maybe", "lost/maybe", "down/no", "down/maybe", "left/maybe", "unreachable/no", "unreachable/maybe",
		"abandoned/maybe", "not_attempted/no",
	} {
		if seen[what] == 0 && !testing.Short() {
			t.Errorf("%s never happened: these schedules do not test it", what)
		}
	}
}

// drawWorld returns a random cluster of 3 to 10 nodes, whose handlers can be slow, hang, or return large replies. A third of
// the clusters have low limits.
func drawWorld(t *testing.T, seed uint64) *world {
	w := newWorld(t, seed, 0, func(c *Config) {
		if seed%3 == 0 {
			c.Caller.OpenMax, c.Receiver.OpenMax, c.Receiver.CallsMax = 2, 2, 6
			c.Caller.Requests.Unconfirmed, c.Caller.Requests.Fetches = 1, 1
			c.Receiver.KeptBytes, c.Caller.IndividualMax = 10_000, 1
		}
	})
	for range 3 + w.rng.IntN(8) {
		w.add()
	}
	w.connectRandomly(2 + w.rng.IntN(3))
	slow := time.Duration(w.rng.IntN(20)) * time.Millisecond
	for _, x := range w.nodes {
		d, large := slow, w.rng.IntN(5) == 0
		if w.rng.IntN(8) == 0 {
			d = -1
		}
		x.handler = func(in protocol.Dispatch) (time.Duration, protocol.Result) {
			r := echoed(in)
			if large {
				r.Payload = make([]byte, 9000)
			}
			return d, r
		}
	}
	return w
}

type drawn struct {
	by  int
	ref uint64
}

// drawCalls plans one to six calls of one to three callers within 100 ms.
func (w *world) drawCalls() *[]drawn {
	calls := &[]drawn{}
	for range 1 + w.rng.IntN(6) {
		by := w.rng.IntN(min(3, len(w.nodes)))
		in := protocol.StartCall{Budget: 300*time.Millisecond + time.Duration(w.rng.IntN(3000))*time.Millisecond}
		if in.Budget < 400*time.Millisecond { // it can end while a request still waits for its turn
			in.Budget /= 100
		}
		switch w.rng.IntN(5) {
		case 0:
			in.Select.NotSelf = true
		case 1, 2:
			for range 1 + w.rng.IntN(3) {
				in.Select.IDs = append(in.Select.IDs, w.nodes[w.rng.IntN(len(w.nodes))].id)
			}
		}
		if w.rng.IntN(3) == 0 {
			in.Request.Payload = make([]byte, 3000+w.rng.IntN(6000))
		}
		if w.rng.IntN(4) == 0 {
			in.MinReplies = 1 + w.rng.IntN(3)
		}
		w.at(time.Duration(w.rng.IntN(100))*time.Millisecond, func() {
			if w.nodes[by].dead {
				return
			}
			ref := w.askFor(by, in)
			*calls = append(*calls, drawn{by, ref})
			if w.rng.IntN(5) == 0 {
				w.at(time.Duration(w.rng.IntN(30))*time.Millisecond, func() {
					w.nodes[by].step(func(out *protocol.Out) { w.nodes[by].calls.Cancel(w.now, ref, out) })
				})
			}
		})
	}
	return calls
}

// drawFault plans a fault within the first 100 ms.
func (w *world) drawFault() {
	when := time.Duration(w.rng.IntN(100_000)) * time.Microsecond
	i, j := w.rng.IntN(len(w.nodes)), w.rng.IntN(len(w.nodes))
	x, y := w.nodes[i], w.nodes[j]
	soon := func() time.Duration { return time.Duration(w.rng.IntN(1000)) * time.Millisecond }
	switch w.rng.IntN(9) {
	case 0:
		w.at(when, func() { w.crash(i) })
		if w.rng.IntN(2) == 0 {
			w.at(when+soon(), func() { w.setStatus(i, protocol.StatusDown) })
		}
	case 1, 2:
		w.at(when, func() {
			if ids := w.linksOf(j); len(ids) > 0 {
				w.cut(ids[w.rng.IntN(len(ids))])
			}
		})
	case 3:
		w.at(when, func() {
			if i != j && !x.dead && !y.dead && !linked(x, y) {
				w.link(i, j)
			}
		})
	case 4:
		x.stalled = true
		w.at(when, func() { x.paused = true })
		w.at(when+time.Duration(w.rng.IntN(4000))*time.Millisecond, func() { w.resume(i) })
	case 5:
		w.at(when, func() {
			ids := w.linksOf(j)
			if len(ids) == 0 {
				return
			}
			l := w.wires[ids[0]]
			for _, end := range []*node{l.a, l.b} {
				end.step(func(*protocol.Out) { end.calls.NeighborDraining(ids[0]) })
			}
			w.at(time.Second, func() { w.cut(ids[0]) })
		})
	case 6: // the others consider it down although it is not
		w.at(when, func() { w.setStatus(i, protocol.StatusDown) })
		w.at(when+soon(), func() { w.refute(i) })
	case 7: // it leaves the cluster
		w.at(when, func() { x.step(func(*protocol.Out) { x.calls.Leave() }) })
		w.at(when+50*time.Millisecond, func() { w.setStatus(i, protocol.StatusLeft) })
		w.at(when+100*time.Millisecond, func() { w.crash(i) })
	case 8: // it crashes and is restarted
		w.at(when, func() { w.crash(i) })
		w.at(when+soon(), func() {
			n := w.add()
			n.handler = x.handler
			w.link(len(w.nodes)-1, j)
		})
	}
}

// A call with a target that hangs does not delay other calls (M7).
func TestConcurrentCallsDoNotDelayEachOther(t *testing.T) {
	w := newWorld(t, 11, 12)
	w.connectRandomly(4)
	hang := w.nodes[3].id
	w.nodes[3].handler = func(d protocol.Dispatch) (time.Duration, protocol.Result) {
		if len(d.Request.Payload) > 0 {
			return -1, protocol.Result{}
		}
		return 0, echoed(d)
	}
	var stuck, quick []uint64
	for range 20 {
		stuck = append(stuck, w.ask(0, protocol.Selector{IDs: []peer.ID{hang}}, []byte("x"), 2*time.Second), w.ask(0, allNodes, []byte("x"), 2*time.Second))
		quick = append(quick, w.ask(0, protocol.Selector{IDs: []peer.ID{hang}}, nil, 2*time.Second), w.ask(0, allNodes, nil, 2*time.Second))
	}
	w.run(60 * time.Millisecond)
	for _, ref := range quick {
		if got := count(w.settled(0, ref)); got[protocol.Replied] != len(w.nodes[0].targets[ref]) {
			t.Fatalf("after 60 ms %v", got)
		}
	}
	w.run(3 * time.Second)
	for _, ref := range stuck {
		if got := w.settled(0, ref)[hang]; got.Verdict != protocol.TimedOut {
			t.Fatalf("who hangs got %v", got.Verdict)
		}
	}
	w.wantNothingLeft()
}
