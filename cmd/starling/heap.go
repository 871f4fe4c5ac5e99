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
	busyCollections = 4         // in one second make the sidecar busy
	headroom        = 10 << 20  // bytes of garbage between two collections of a busy sidecar
	percentMax      = 300       // the runtime also multiplies its smallest heap, 4 MiB, by the percentage
	quietBytes      = 512 << 10 // a second is quiet if the sidecar allocates less
	residentMax     = 20 << 20  // bytes above which memory is returned after releaseSoon
	releaseSoon     = 2         // quiet seconds
	releaseLate     = 16        // quiet seconds after which memory is returned in any case
	releaseUntil    = 128       // quiet seconds; kept replies and broadcasts have expired by then
)

// heapPacer decides when the garbage collector runs.
type heapPacer struct {
	percent     int       // as GOGC
	since       time.Time // the start of the second in which collections are counted
	collections int
	watching    bool   // the sidecar is busy, or has not been quiet for releaseUntil
	quiet       int    // seconds
	allocated   uint64 // at the last tick
}

// heapUse is what the runtime reports, in bytes.
type heapUse struct{ live, allocated, resident uint64 }

// collected is called after each collection.
func (p *heapPacer) collected(now time.Time, use heapUse) {
	if now.Sub(p.since) > time.Second {
		p.since, p.collections = now, 0
	}
	p.collections++
	busy := p.collections >= busyCollections
	if busy || p.percent > 100 {
		p.percent = int(min(max(100*headroom/max(use.live, 1)/50*50, 100), percentMax)) // in steps, because each change stops the process
	}
	if !p.watching && (busy || use.resident > residentMax && p.quiet < releaseUntil) {
		p.watching, p.quiet, p.allocated = true, 0, use.allocated
	}
}

// tick is called once per second while watching is true. It reports whether to return memory now.
func (p *heapPacer) tick(use heapUse) (release bool) {
	if p.quiet++; use.allocated-p.allocated >= quietBytes {
		p.quiet = 0
	}
	p.allocated, p.watching = use.allocated, p.quiet < releaseUntil
	if p.quiet >= releaseLate {
		p.percent = 100
	}
	if use.resident > residentMax {
		return p.quiet > 0 && p.quiet%releaseSoon == 0 && (p.quiet <= releaseLate || p.quiet%(2*releaseSoon) == 0)
	}
	return p.quiet > 0 && p.quiet%releaseLate == 0
}

// paceHeap controls the garbage collector until ctx ends. It leaves the percentage alone if GOGC is set.
func paceHeap(ctx context.Context) {
	_, fixed := os.LookupEnv("GOGC")
	p := heapPacer{percent: 100}
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	read := func() heapUse {
		metrics.Read(samples)
		return heapUse{samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64() - samples[3].Value.Uint64()}
	}
	var tick <-chan time.Time
	for collected := nextCollection(); ; {
		before := p.percent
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
			tick = time.After(time.Second)
		}
		if p.percent != before && !fixed {
			debug.SetGCPercent(p.percent)
		}
	}
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	runtime.AddCleanup(new(*int), func(done chan struct{}) { close(done) }, done)
	return done
}
