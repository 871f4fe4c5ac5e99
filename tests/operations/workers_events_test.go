package operations

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/world"
)

func TestCachesOfWorkersStayRight(t *testing.T) {
	quick.SkipHeavy(t)
	ways := []string{byMulticall, byConfirmed, byPlain}
	kinds := []string{world.Kubernetes, world.DNS, world.File, world.Seeds}
	for seed := *from; seed < *from+max(quick.Seeds(*seeds), uint64(len(ways))); seed++ {
		way := ways[seed%uint64(len(ways))]
		kind := kinds[seed%uint64(len(kinds))]
		t.Run(fmt.Sprint(way, "-", kind, "-", seed), func(t *testing.T) {
			withSource(t, kind, func(t *testing.T, s *world.Source) { newFarm(t, s, seed, way, 3, 3).liveThroughOutages() })
		})
	}
}

func (f *farm) liveThroughOutages() {
	f.change(func() { f.takes = time.Duration(f.random.IntN(400)) * time.Millisecond })
	for _, o := range []struct {
		name       string
		begin, end func(*instance)
		lasts      time.Duration
	}{
		{"restart", (*instance).Stop, (*instance).Start, time.Duration(f.random.Int64N(int64(restart.Start)))},
		{"partition", func(i *instance) { f.Partition(i) }, func(*instance) { f.Heal() }, 10 * time.Second},
		{"crash", (*instance).Kill, (*instance).Start, time.Duration(f.random.Int64N(int64(restart.Start)))},
		{"long stop", (*instance).Stop, (*instance).Start, 20 * time.Second},
		{"long partition", func(i *instance) { f.Partition(i) }, func(*instance) { f.Heal() }, 100 * time.Second},
	} {
		hit := f.Machines[f.random.IntN(len(f.Machines))]
		f.busy(330*time.Millisecond, func() {
			f.Sleep(2100 * time.Millisecond)
			f.t.Log(time.Since(f.Began), o.name, "of", hit.Name)
			o.begin(hit)
			f.Sleep(o.lasts)
			o.end(hit)
			f.Sleep(5 * time.Second)
		})
		f.Sleep(settleTime)
		f.wantFresh("the "+o.name+" of "+hit.Name, func(i *instance) int {
			if f.way == byPlain && o.name == "long partition" {
				return 2 // both sides have lost messages, and can notice that for each sender
			}
			if f.way == byPlain && i == hit && o.name != "partition" {
				return 2 // one for the node, and one for a worker that has reconnected after the next abcast
			}
			return 0
		})
	}
}
