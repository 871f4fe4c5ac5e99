package load

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Quiet is how long an application waits for the next message before it reports the missing ones as lost.
const Quiet = 5 * time.Second

// A Counter counts the messages of bursts by their first byte, which is the run. It reads no clock, because that would cost as much as
// the delivery of a small message.
type Counter struct {
	runs    [256]atomic.Int64
	awaited atomic.Pointer[goal]
}

type goal struct {
	run     byte
	count   int64
	reached chan struct{}
}

// Add counts a message.
func (c *Counter) Add(m []byte) {
	have := c.runs[m[0]].Add(1)
	if g := c.awaited.Load(); g != nil && g.run == m[0] && g.count == have {
		close(g.reached)
	}
}

// await returns when count messages of the run have arrived, or none for the time Quiet. The number of the run is then free again.
func (c *Counter) await(run byte, count int) Result {
	g := &goal{run, int64(count), make(chan struct{})}
	c.awaited.Store(g)
	defer c.awaited.Store(nil)
	have, last := c.runs[run].Load(), time.Now()
	for have < g.count && time.Since(last) < Quiet {
		select {
		case <-g.reached:
		case <-time.After(50 * time.Millisecond):
		}
		if now := c.runs[run].Load(); now > have {
			have, last = now, time.Now()
		}
	}
	c.runs[run].Store(0)
	return Result{Count: int(have), Last: last.UnixNano()}
}

// numbered returns a message or an entry for an Inbox.
func numbered(run, i, count, size int) []byte {
	m := make([]byte, size)
	binary.BigEndian.PutUint32(m, uint32(run))
	binary.BigEndian.PutUint32(m[4:], uint32(i))
	binary.BigEndian.PutUint32(m[8:], uint32(count))
	return m
}

// An Inbox records when each entry or single message of the current run arrives.
type Inbox struct {
	mu    sync.Mutex // guards the fields below
	run   int
	times []int64 // in nanoseconds since 1970; 0: it is missing
}

// Add records a message. It ignores repeated messages, and those of earlier runs.
func (b *Inbox) Add(m []byte) {
	run, i, count := int(binary.BigEndian.Uint32(m)), binary.BigEndian.Uint32(m[4:]), binary.BigEndian.Uint32(m[8:])
	b.mu.Lock()
	defer b.mu.Unlock()
	if run > b.run {
		b.run, b.times = run, make([]int64, count)
	}
	if run == b.run && b.times[i] == 0 {
		b.times[i] = time.Now().UnixNano()
	}
}

// await returns the times when all messages of the run have arrived, or none for the time Quiet. They are empty if none
// has arrived at all.
func (b *Inbox) await(run int) (times []int64) {
	for last := time.Now().UnixNano(); ; time.Sleep(20 * time.Millisecond) {
		b.mu.Lock()
		if b.run == run {
			times = slices.Clone(b.times)
			last = max(last, slices.Max(times))
		}
		b.mu.Unlock()
		if len(times) > 0 && !slices.Contains(times, 0) || time.Since(time.Unix(0, last)) >= Quiet {
			return times
		}
	}
}
