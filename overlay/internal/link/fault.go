package link

import (
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

// Fault is an injected fault in one direction of a link. The zero Fault has no effect.
type Fault struct {
	Delay time.Duration // delays each frame
	// Loss is the probability, from 0 to 1, that a write is lost. TCP repeats lost data, so no frame is missing. Instead, the
	// write and everything behind it wait, see hold. With 1, nothing passes until the fault ends.
	Loss float64
	Rate int // bytes per second; 0: no limit
}

// With returns the effect of two faults at the same time.
func (f Fault) With(other Fault) Fault {
	f.Delay += other.Delay
	f.Loss = max(f.Loss, other.Loss)
	if f.Rate == 0 || other.Rate > 0 && other.Rate < f.Rate {
		f.Rate = other.Rate
	}
	return f
}

// activeFault is a fault that is in effect.
type activeFault struct {
	Fault
	changed chan struct{} // closed when another fault replaces it

	mu   sync.Mutex // guards free
	free time.Time  // when all earlier bytes have passed, at Fault.Rate
}

const (
	// repeatAfter is when TCP repeats a lost packet for the first time. Each further time takes twice as long (RFC 6298, section
	// 5.5). 200 ms is the minimum of Linux.
	repeatAfter = 200 * time.Millisecond
	// holdMax limits the result of hold. Every fault ends earlier.
	holdMax = 24 * time.Hour
)

// hold returns how long size bytes that are sent or received now must wait. random returns numbers from 0 up to 1.
func (f *activeFault) hold(now time.Time, size int, random func() float64) (wait time.Duration) {
	for again := repeatAfter; wait < holdMax && random() < f.Loss; again *= 2 {
		wait += again
	}
	if f.Rate > 0 {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.free = deadline.Later(f.free, now)
		f.free = f.free.Add(time.Duration(size) * time.Second / time.Duration(f.Rate))
		wait += f.free.Sub(now)
	}
	return wait
}

// direction is one direction of a link, to which faults can be applied.
type direction struct {
	now   atomic.Pointer[activeFault] // nil without a fault
	later delayer
}

func (d *direction) set(f Fault) {
	var next *activeFault
	if f != (Fault{}) {
		next = &activeFault{Fault: f, changed: make(chan struct{})}
	}
	if old := d.now.Swap(next); old != nil {
		close(old.changed)
	}
}

// delays reports whether a frame must be delayed: because of the fault, or because an earlier frame still waits.
func (d *direction) delays() bool { return d.delay() > 0 || d.later.busy() }

func (d *direction) delay() time.Duration {
	if f := d.now.Load(); f != nil {
		return f.Delay
	}
	return 0
}

// pass waits as long as the fault holds size bytes. It returns an error when over is closed, or after limit.
func (d *direction) pass(size int, over <-chan struct{}, limit time.Duration) error {
	var timeout <-chan time.Time
	for {
		f := d.now.Load()
		if f == nil {
			return nil
		}
		wait := f.hold(time.Now(), size, rand.Float64)
		if wait == 0 {
			return nil
		}
		if timeout == nil {
			timeout = time.After(limit)
		}
		select {
		case <-time.After(wait):
			return nil
		case <-f.changed:
		case <-over:
			return net.ErrClosed
		case <-timeout:
			return os.ErrDeadlineExceeded
		}
	}
}

// delayer calls functions later, in the order in which they were added.
type delayer struct {
	waiting atomic.Int64

	mu      sync.Mutex // guards the rest; held while a function is called
	list    []delayed
	timer   *time.Timer
	stopped bool
}

type delayed struct {
	at time.Time
	do func()
}

func (d *delayer) busy() bool { return d.waiting.Load() > 0 }

// delayedMax limits the delayed frames of one direction.
const delayedMax = 1 << 16

// add returns false if there are too many delayed frames.
func (d *delayer) add(wait time.Duration, do func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return true
	}
	if len(d.list) >= delayedMax {
		return false
	}
	d.waiting.Add(1)
	d.list = append(d.list, delayed{at: time.Now().Add(wait), do: do})
	if len(d.list) == 1 {
		d.timer = time.AfterFunc(wait, d.run)
	}
	return true
}

func (d *delayer) run() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.list) > 0 {
		if wait := time.Until(d.list[0].at); wait > 0 {
			d.timer = time.AfterFunc(wait, d.run)
			return
		}
		d.list[0].do()
		d.list = d.list[1:]
		d.waiting.Add(-1)
	}
}

// stop discards the delayed functions. After it has returned, none is called.
func (d *delayer) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped, d.list = true, nil
	if d.timer != nil {
		d.timer.Stop()
	}
}
