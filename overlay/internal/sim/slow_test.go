package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// TestASlowTransferIsNeitherGivenUpNorRepeated limits the bandwidth of the node that calls or publishes.
func TestASlowTransferIsNeitherGivenUpNorRepeated(t *testing.T) {
	const size = 2 << 20
	call := func(sel func(*World) protocol.Selector, request, reply int) func(*testing.T, *World) {
		return func(t *testing.T, w *World) {
			w.SetBehavior(Behavior{ReplySize: reply})
			c := w.Nodes[0].Ask(sel(w), time.Minute, request, 0)
			waitForEnd(t, w, time.Minute, c)
			if got := c.Verdicts(); got["replied"] != len(c.Targets) {
				t.Errorf("the results are %v", got)
			}
		}
	}
	all := func(*World) protocol.Selector { return protocol.Selector{} }
	one := func(w *World) protocol.Selector { return protocol.Selector{IDs: w.Nodes[0].core.Active()[:1]} }
	for _, tt := range []struct {
		name     string
		copies   int
		transfer func(*testing.T, *World)
	}{
		{"the replies of all", 3, call(all, 16, size)},
		{"the reply of one", 1, call(one, 16, size)},
		{"a request to all", 3, call(all, size, 16)},
		{"a request to one", 1, call(one, size, 16)},
		{"a message of a topic", 3, func(t *testing.T, w *World) {
			// Only the slow node counts. Its copies arrive one after the other, so the first receiver can pass the
			// message on before the next one has it. That depends on the tree, and costs the slow link nothing.
			for _, n := range w.Nodes[1:] {
				n.Tap = nil
			}
			w.Nodes[0].Publish("t", size)
			w.Run(time.Minute)
			if reached, _ := w.Reached(0, w.Nodes); reached != len(w.Nodes) || w.Report.Gaps > 0 {
				t.Errorf("it has reached %d nodes, with %d gaps", reached, w.Report.Gaps)
			}
		}},
	} {
		for _, mbits := range []int{2, 20} {
			t.Run(fmt.Sprintf("%s at %d Mbit per second", tt.name, mbits), func(t *testing.T) {
				w := startSettled(t, 1, 4)
				w.Lag(w.Nodes[0], 50*time.Millisecond)
				w.Run(10 * time.Second)
				w.Throttle(w.Nodes[0], mbits*125_000)
				bytes := 0
				for _, n := range w.Nodes {
					n.Tap = func(m protocol.Message) { bytes += len(wire.Append(nil, m)) }
				}
				before := w.ViewChanges(w.Nodes)
				tt.transfer(t, w)
				mustBeValid(t, w)
				if bytes > tt.copies*size*11/10 {
					t.Errorf("the nodes have sent %.1f copies, want %d", float64(bytes)/size, tt.copies)
				}
				if after := w.ViewChanges(w.Nodes); fmt.Sprint(after) != fmt.Sprint(before) {
					t.Errorf("links were replaced: the nodes have had %v peers, and before %v", after, before)
				}
			})
		}
	}
}
