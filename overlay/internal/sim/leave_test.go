package sim

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The nodes are slow, so that many end before they have forwarded what they heard from others.
func TestThreeNodesThatStayKnowThatAllOthersHaveLeft(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 20, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 30)
		for _, n := range w.Nodes {
			w.Slow(n, 10*time.Millisecond)
		}
		stay, leave := w.Nodes[:3], w.Nodes[3:]
		for _, n := range leave {
			w.Leave(n)
		}
		w.Run(30 * time.Second)
		mustBeValid(t, w)
		for _, n := range stay {
			for _, gone := range leave {
				if m := n.Core().Member(gone.ID); m == nil || m.Status != protocol.StatusLeft {
					t.Fatalf("seed %d: %s knows %+v, want that %s has left", seed, n, m, gone)
				}
			}
		}
	})
}
