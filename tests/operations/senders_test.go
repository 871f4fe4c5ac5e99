package operations

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/world"
)

// withPlainAbcasts runs a test with three instances. The next abcast is that of sender.
func withPlainAbcasts(t *testing.T, test func(f *farm, sender, receiver *instance)) {
	withSource(t, world.File, func(t *testing.T, source *world.Source) {
		f := newFarm(t, source, *from, byPlain, 3, 1)
		test(f, f.Machines[1], f.Machines[2])
	})
}

func TestAPlainAbcastOutlastsARestartOfItsSender(t *testing.T) {
	quick.SkipHeavy(t)
	for name, begin := range map[string]func(f *farm, sender, receiver *instance){
		"the sender is cut off": func(f *farm, sender, _ *instance) {
			f.Partition(sender)
			f.Sleep(10 * time.Second) // it marks only the receivers whose silence it has noticed
		},
		"a receiver is cut off": func(f *farm, _, receiver *instance) { f.Partition(receiver) },
		"a receiver hangs":      func(_ *farm, _, receiver *instance) { receiver.Pause() },
	} {
		for _, since := range []time.Duration{0, 30 * time.Second} {
			t.Run(fmt.Sprint(name, " for ", since), func(t *testing.T) {
				withPlainAbcasts(t, func(f *farm, sender, receiver *instance) {
					begin(f, sender, receiver)
					f.Sleep(since)
					f.invalidate()
					sender.Stop()
					sender.Start()
					f.Sleep(20 * time.Second)
					f.Heal()
					receiver.Resume()
					f.Sleep(settleTime)
					f.wantFresh("the restart", func(*instance) int { return 1 })
				})
			})
		}
	}
}

func TestARollingRestartAfterAPlainAbcastFlushesNothing(t *testing.T) {
	quick.SkipHeavy(t)
	withPlainAbcasts(t, func(f *farm, _, _ *instance) {
		f.invalidate()
		f.Sleep(10 * time.Second)
		for _, i := range f.Machines {
			i.Stop()
			i.Start()
			f.Sleep(time.Second)
		}
		f.Sleep(settleTime)
		f.wantFresh("the restarts", func(*instance) int { return 0 })
	})
}
