package operations

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/tests/world"
)

// Package recovery checks this with a hundred callers, which would need minutes as whole nodes.
func TestACallInAnOutageDoesNotWriteForEachAbsentInstance(t *testing.T) {
	withSource(t, world.File, func(t *testing.T, source *world.Source) {
		f := newFarm(t, source, *from, byMulticall, 12, 1)
		all := slices.Clone(f.all)
		callers := all[:7]
		lost := all[7:]
		writes := func() (sum float64) {
			for _, w := range callers {
				sum += w.of.Node.Metrics()[writesMetric]
			}
			return sum
		}
		round := func() {
			for n := range callers {
				f.change(func() { f.calls = len(all) + n - 1 }) // the next call is that of this worker
				f.invalidate()
				f.Sleep(time.Second)
			}
		}
		for _, w := range lost[1:] {
			w.of.Kill()
		}
		f.Sleep(10 * time.Second)
		round()
		f.invalidate()
		lost[0].of.Stop() // the request that it has just kept becomes a mark for each absent instance
		before := writes()
		round()
		round()
		if perCall := (writes() - before) / float64(2*len(callers)); perCall > 3 {
			t.Errorf("%.1f writes per call", perCall)
		}
		for _, w := range lost {
			w.of.Start()
		}
		f.Sleep(settleTime)
		f.wantFresh("the outage", func(i *instance) int {
			if slices.Index(f.Machines, i) < len(callers) {
				return 0
			}
			return 1
		})
	})
}
