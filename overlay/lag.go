package overlay

import (
	"sync/atomic"
	"time"
)

// longLag is a delay that a process with enough CPU time rarely has. CPU limits of containers stop a process for up to 0.1 seconds.
const longLag = 50 * time.Millisecond

// LagStats describes the delays since the start.
type LagStats struct {
	Batches uint64
	Sum     time.Duration // how long the first input of each batch waited
	Max     time.Duration // the longest time that an input or the timer waited
	Delays  uint64        // how often an input or the timer waited for 50 ms or longer
}

// lagCounts has the counters. Only one goroutine may add to them. The zero value is ready to use.
type lagCounts struct{ batches, sum, max, delays atomic.Uint64 }

// Batch counts a batch whose first input has waited for d.
func (c *lagCounts) Batch(d time.Duration) {
	c.batches.Add(1)
	c.sum.Add(uint64(max(d, 0)))
	c.Waited(d)
}

// Waited counts the delay of an input or of the timer.
func (c *lagCounts) Waited(d time.Duration) {
	if d >= longLag {
		c.delays.Add(1)
	}
	if waited := uint64(max(d, 0)); waited > c.max.Load() {
		c.max.Store(waited)
	}
}

// Read returns the present values. Any goroutine may call it.
func (c *lagCounts) Read() LagStats {
	return LagStats{Batches: c.batches.Load(), Sum: time.Duration(c.sum.Load()), Max: time.Duration(c.max.Load()), Delays: c.delays.Load()}
}
