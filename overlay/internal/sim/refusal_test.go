package sim

import (
	"testing"
	"time"
)

// A node that any member declares down needs a new incarnation.
func TestAShortRefusalMakesNoHealthyNodeDown(t *testing.T) {
	forSeeds(t, 10, func(t *testing.T, seed uint64) {
		for _, size := range []int{3, 5, 12, 20} {
			w := startSettled(t, seed, size)
			for i, ms := range []time.Duration{10, 60, 150} {
				w.Refuse(w.Nodes[i], ms*time.Millisecond)
				w.Run(5 * time.Second)
			}
			mustBeValid(t, w)
			for _, n := range w.Nodes {
				if self := n.Core().Self(); self.Incarnation != self.Started || allSee(w, n, true) != "" {
					t.Errorf("seed %d: %s of %d nodes was declared down", seed, n, size)
				}
			}
		}
	})
}

func TestAllNodesKnowOfACrashWithinHalfASecond(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 20)
		crashed := w.Nodes[7]
		w.Crash(crashed)
		waitFor(t, w, time.Second/2, func() string { return allSee(w, crashed, false) })
	})
}
