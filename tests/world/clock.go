package world

import (
	"sync/atomic"
	"time"
)

// An offsetRunner is time.Time in a build with the overlay of the directory clocks. The product reads the time in
// hundreds of places. With the overlay, each of them sees the clock of its machine, and none needs a seam.
type offsetRunner interface {
	RunWithOffset(offset *atomic.Int64, f func())
}

// NoClocks explains what a build without the overlay lacks.
const NoClocks = `clocks of their own need go test -overlay "$(tests/world/clocks/overlay)"`

// HasClocks reports whether machines can have clocks of their own in this build.
func HasClocks() bool {
	_, is := any(time.Time{}).(offsetRunner)
	return is
}

// WithClocks runs a test in which the machines have clocks of their own. Its own clock is the true one.
func WithClocks(test func()) { runWithOffset(new(atomic.Int64), test) }

func runWithOffset(offset *atomic.Int64, f func()) {
	runner, is := any(time.Time{}).(offsetRunner)
	if !is {
		panic(NoClocks)
	}
	runner.RunWithOffset(offset, f)
}

// SetClock steps the wall clock of the machine, so that it is ahead of the true time by offset. Timers and measured
// durations do not notice that. The test must run in WithClocks.
func (m *Machine) SetClock(offset time.Duration) {
	m.clock.Store(int64(offset))
	m.hasClock.Store(true)
}

// OnClock runs f on the clock of the machine. The goroutines and timers that f starts keep that clock. Wrap all calls
// of the code that runs on a machine in it.
func (m *Machine) OnClock(f func()) {
	if m.hasClock.Load() {
		runWithOffset(&m.clock, f)
	} else {
		f()
	}
}
