package operations

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/race"
	"github.com/starlingmesh/starling/tests/world"
)

const (
	writesMetric = "starling_recovery_writes_total"
	bytesMetric  = `starling_overlay_bytes_total{direction="out"}`
	callEvery    = 250 * time.Millisecond
)

// inCrowd runs a test with many instances that all call. The quick tests have only a few.
func inCrowd(t *testing.T, size int, test func(t *testing.T, f *farm)) {
	if testing.Short() {
		size = 4
	}
	withSource(t, world.File, func(t *testing.T, source *world.Source) {
		test(t, newFarm(t, source, *from, byMulticall, size, 1))
	})
}

func (f *farm) sum(metric string) (sum float64) {
	for _, w := range f.all {
		sum += w.of.Node.Metrics()[metric]
	}
	return sum
}

// costOfACall lets each instance call a few times.
func (f *farm) costOfACall() (writes, bytes float64) {
	writes = -f.sum(writesMetric)
	bytes = -f.sum(bytesMetric)
	before := f.calls
	f.busy(callEvery, func() { f.Sleep(30 * time.Second) })
	calls := float64(f.calls - before)
	return (writes + f.sum(writesMetric)) / calls, (bytes + f.sum(bytesMetric)) / calls
}

// replaceAll is a deployment in which each instance gets a new name.
func (f *farm) replaceAll() {
	for _, old := range slices.Clone(f.all) {
		i := f.addListed()
		i.Start()
		f.startWorkers(i)
		f.list(old.of, world.Unlisted)
		f.change(func() { f.all = f.all[1:] })
		f.Sleep(3 * time.Second)
		old.Kill()
		old.of.Stop()
	}
}

func TestDeploymentsDoNotMakeTheCallsOfThirtyNodesDearer(t *testing.T) {
	inCrowd(t, race.Size(30, 8), func(t *testing.T, f *farm) {
		f.costOfACall() // the callers open their connections
		_, before := f.costOfACall()
		for range 3 {
			f.busy(callEvery, f.replaceAll)
		}
		f.costOfACall()
		writes, after := f.costOfACall()
		t.Logf("bytes per call: %.0f before, %.0f after; writes per call: %.2f", before, after, writes)
		if writes > 0.1 || after > 1.5*before {
			t.Error("the calls have become dearer")
		}
		f.wantFresh("three deployments", func(*instance) int { return 2 })
	})
}

func TestAHundredSlowCallersNeitherFailNorFlush(t *testing.T) {
	inCrowd(t, race.Size(100, 20), func(t *testing.T, f *farm) {
		f.change(func() { f.takes = 700 * time.Millisecond })
		writes, bytes := f.costOfACall()
		t.Logf("%d calls; per call: %.2f writes, %.0f bytes", f.calls, writes, bytes)
		if writes == 0 || writes > 2 || f.failed > 0 {
			t.Errorf("%.2f writes per call, and %d failed calls", writes, f.failed)
		}
		f.Sleep(10 * time.Second)
		f.wantFresh("slow calls", func(*instance) int { return 0 })
	})
}
