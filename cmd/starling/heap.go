package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// The heap of a sidecar is small, so under load the garbage collector would run hundreds of times per second. While the sidecar is busy,
// its heap may therefore grow further. When the load has ended, the sidecar returns the memory to the system, which the runtime would do
// only after minutes.
const (
	busyCollections  = 4        // in one second make the sidecar busy
	headroomMin      = 10 << 20 // bytes of garbage between two collections of a busy sidecar
	headroomMax      = 40 << 20 // the same for large payloads
	hastyCollections = 12       // in one second double the headroom
	liveMin          = 3 << 20  // a smaller heap counts as this one, because the runtime also multiplies its smallest heap, 4 MiB, by the percentage
	ticksPerSecond   = 2
	quietBytes       = 256 << 10            // a tick is quiet if the sidecar allocates less
	residentMax      = 20 << 20             // bytes above which memory is returned after releaseSoon
	releaseSoon      = 3                    // quiet ticks; with fewer, a sidecar would need new pages for each of several bursts
	releaseOften     = 8                    // quiet ticks until which this is repeated at each tick, because the cache of broadcasts shrinks in this time
	releaseLate      = 16 * ticksPerSecond  // quiet ticks after which memory is returned in any case
	releaseUntil     = 128 * ticksPerSecond // quiet ticks; kept replies and broadcasts have expired by then
)

// heapPacer decides when the garbage collector runs.
type heapPacer struct {
	live        uint64    // after the last collection
	headroom    uint64    // 0 unless the sidecar is busy
	since       time.Time // the start of the second in which collections are counted
	collections int
	watching    bool   // the sidecar is busy, or has not been quiet for releaseUntil
	quiet       int    // ticks
	allocated   uint64 // at the last tick
}

// heapUse is what the runtime reports, in bytes.
type heapUse struct{ live, allocated, resident uint64 }

// collected is called after each collection.
func (p *heapPacer) collected(now time.Time, use heapUse) {
	if now.Sub(p.since) > time.Second {
		if p.collections < busyCollections && p.headroom > headroomMin {
			p.headroom /= 2
		}
		p.since, p.collections = now, 0
	}
	p.collections++
	busy := p.collections >= busyCollections
	if p.collections == hastyCollections {
		p.headroom, p.since, p.collections = min(2*p.headroom, headroomMax), now, 0
	}
	if busy {
		p.headroom = max(p.headroom, headroomMin)
	}
	p.live = use.live
	if !p.watching && (busy || use.resident > residentMax && p.quiet < releaseUntil) {
		p.watching, p.quiet, p.allocated = true, 0, use.allocated
	}
}

// percent returns the value for GOGC. It has steps, because each change stops the process for a moment.
func (p *heapPacer) percent() int { return max(int(2*p.headroom/max(p.live, liveMin))*50, 100) }

// tick is called ticksPerSecond times in a second while watching is true. It reports whether to return memory now.
func (p *heapPacer) tick(use heapUse) (release bool) {
	if p.quiet++; use.allocated-p.allocated >= quietBytes {
		p.quiet = 0
	}
	p.allocated, p.watching = use.allocated, p.quiet < releaseUntil
	if p.quiet >= releaseLate {
		p.headroom = 0
	} else if p.quiet >= releaseSoon {
		p.headroom = min(p.headroom, headroomMin)
	}
	if use.resident > residentMax {
		return p.quiet >= releaseSoon && (p.quiet <= releaseOften || p.quiet%releaseOften == 0)
	}
	return p.quiet > 0 && p.quiet%releaseLate == 0
}

// paceHeap controls the garbage collector until ctx ends. It leaves the percentage alone if GOGC is set.
func paceHeap(ctx context.Context) {
	_, fixed := os.LookupEnv("GOGC")
	var p heapPacer
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	read := func() heapUse {
		metrics.Read(samples)
		return heapUse{samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64() - samples[3].Value.Uint64()}
	}
	var tick <-chan time.Time
	for collected := nextCollection(); ; {
		before := p.percent()
		select {
		case <-ctx.Done():
			return
		case <-collected:
			collected = nextCollection()
			p.collected(time.Now(), read())
		case <-tick:
			if tick = nil; p.tick(read()) {
				runtime.GC() // a sync.Pool keeps its buffers for one more collection
				debug.FreeOSMemory()
			}
		}
		if p.watching && tick == nil {
			tick = time.After(time.Second / ticksPerSecond)
		}
		if p.percent() != before && !fixed {
			debug.SetGCPercent(p.percent())
		}
	}
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	runtime.AddCleanup(new(*int), func(done chan struct{}) { close(done) }, done)
	return done
}
