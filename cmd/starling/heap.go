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
// its heap may therefore grow further, and most of all while large payloads pass. When the load has ended, the sidecar returns the memory
// to the system, which the runtime would do only after minutes. The headroom is the garbage between two collections. Sizes are in bytes.
const (
	busyCollections = 4        // in one second make the sidecar busy
	busyHeap        = 15 << 20 // the headroom of a busy sidecar fills its heap to this size
	headroomMin     = 5 << 20
	headroomMax     = 10 << 20
	largeMax        = 20 << 20 // the headroom for large payloads is what they allocate in half a second, up to this size
	largeFor        = 3        // ticks with far fewer large payloads after which their headroom ends; releaseSoon without other load
	liveMin         = 3 << 20  // a smaller heap counts as this one, because the runtime also multiplies its smallest heap, 4 MiB, by the percentage

	ticksPerSecond = 4
	quietBytes     = 128 << 10              // a tick is quiet if the sidecar allocates less
	busyBytes      = 1 << 20                // the sidecar has load if it allocates this much in a tick
	residentMax    = 20 << 20               // above this, memory is returned after releaseSoon
	excessMax      = 4 << 20                // if the heap has a larger excess at two ticks, memory is returned also under load
	calmFor        = 6 * ticksPerSecond     // ticks below busyBytes after which a sidecar with a little traffic is no longer busy
	releaseSoon    = 3 * ticksPerSecond / 2 // quiet ticks; with fewer, a sidecar would need new pages for each of several bursts
	releaseOften   = 4 * ticksPerSecond     // quiet ticks until which this is repeated twice per second, because the cache of broadcasts shrinks in this time
	releaseLate    = 16 * ticksPerSecond    // quiet ticks after which memory is returned in any case
	releaseUntil   = 128 * ticksPerSecond   // quiet ticks; kept replies and broadcasts have expired by then
)

// heapPacer decides when the garbage collector runs.
type heapPacer struct {
	live, scanned uint64    // after the last collection
	since         time.Time // the start of the second in which collections are counted
	collections   int
	busy          bool
	large         uint64 // the headroom for large payloads
	smaller       int    // ticks since they needed it

	watching bool    // the sidecar is busy, or has not been quiet for releaseUntil
	quiet    int     // ticks
	calm     int     // ticks below busyBytes
	last     heapUse // at the last tick
}

// heapUse is what the runtime reports.
type heapUse struct {
	live, scanned    uint64 // scanned is the part with pointers, which determines the cost of a collection
	allocated, large uint64 // since the start; large is the part in objects of more than 32 KiB
	resident         uint64
	excess           uint64 // resident memory of the heap beyond what the runtime needs until the next collection
}

// collected is called after each collection.
func (p *heapPacer) collected(now time.Time, use heapUse) {
	if now.Sub(p.since) > time.Second {
		p.since, p.collections = now, 0
	}
	p.collections++
	busy := p.collections >= busyCollections
	if busy {
		p.calm = 0
	}
	p.busy, p.live, p.scanned = p.busy || busy, use.live, use.scanned
	if !p.watching && (busy || use.resident > residentMax && p.quiet < releaseUntil) {
		p.watching, p.quiet, p.last = true, 0, use
	}
}

// percent returns the value for GOGC. It has steps, because each change stops the process for a moment.
func (p *heapPacer) percent() int {
	const step = 25
	if !p.busy {
		return 100
	}
	headroom := min(max(busyHeap-min(p.live, busyHeap), headroomMin), headroomMax)
	if p.live > busyHeap { // the sidecar cannot be small anyway
		headroom = p.live / 2
	}
	headroom = max(headroom, p.large, min(p.scanned, p.live))
	return max(int(100/step*headroom/max(p.live, liveMin))*step, 50)
}

// tick is called ticksPerSecond times in a second while watching is true. It reports whether to return memory now.
func (p *heapPacer) tick(use heapUse) (release bool) {
	last := p.last
	if p.quiet++; use.allocated-last.allocated >= quietBytes {
		p.quiet = 0
	}
	busy := use.allocated-last.allocated >= busyBytes
	if p.calm++; busy {
		p.calm = 0
	}
	large := min(ticksPerSecond/2*(use.large-min(last.large, use.large)), largeMax)
	if p.smaller++; large >= p.large/3 {
		p.large, p.smaller = max(p.large, large), 0
	} else if p.smaller >= releaseSoon || p.smaller >= largeFor && busy {
		release = p.large > headroomMax
		p.large, p.smaller = large, 0
	}
	p.last, p.watching = use, p.quiet < releaseUntil
	if p.quiet >= releaseLate || p.quiet == 0 && p.calm >= calmFor {
		p.busy = false
	}
	switch {
	case use.resident <= residentMax:
		return p.quiet > 0 && p.quiet%releaseLate == 0
	case p.quiet == 0: // the load continues, but may need less memory
		if release = release || min(use.excess, last.excess) > excessMax; release {
			p.last.excess = 0
		}
		return release
	case p.quiet <= releaseOften:
		return p.quiet >= releaseSoon && p.quiet%(ticksPerSecond/2) == 0
	default:
		return p.quiet%releaseOften == 0
	}
}

// paceHeap controls the garbage collector until ctx ends. It leaves the percentage alone if GOGC is set.
func paceHeap(ctx context.Context) {
	_, fixed := os.LookupEnv("GOGC")
	var p heapPacer
	read := heapReader()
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

// heapReader returns a function that reads the metrics of the runtime.
func heapReader() func() heapUse {
	var samples []metrics.Sample
	for _, name := range []string{
		"/gc/heap/live:bytes", "/gc/scan/heap:bytes", "/gc/heap/allocs:bytes", "/gc/heap/goal:bytes",
		"/memory/classes/total:bytes", "/memory/classes/heap/released:bytes",
		"/memory/classes/heap/objects:bytes", "/memory/classes/heap/free:bytes", "/gc/heap/allocs-by-size:bytes",
	} {
		samples = append(samples, metrics.Sample{Name: name})
	}
	return func() heapUse {
		metrics.Read(samples)
		value := func(i int) uint64 { return samples[i].Value.Uint64() }
		use := heapUse{live: value(0), scanned: value(1), allocated: value(2), large: value(2), resident: value(4) - value(5)}
		usual := value(3) + value(3)/8
		use.excess = max(value(6)+value(7), usual) - usual
		sizes := samples[8].Value.Float64Histogram()
		for i, count := range sizes.Counts[:len(sizes.Counts)-1] { // the last bucket has the large objects, and each other one has one size
			use.large -= min(count*uint64(sizes.Buckets[i+1]-1), use.large)
		}
		return use
	}
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	runtime.AddCleanup(new(*int), func(done chan struct{}) { close(done) }, done)
	return done
}
