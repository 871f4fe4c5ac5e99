package main

import (
	"runtime"
	"slices"
	"testing"
	"time"
)

const heapMiB = 1 << 20

func busyPacer(use heapUse) *heapPacer {
	p := &heapPacer{}
	for i := range busyCollections {
		p.collected(time.UnixMilli(int64(i)), use)
	}
	return p
}

func TestOnlyABusySidecarWithASmallHeapCollectsLessOften(t *testing.T) {
	var idle heapPacer
	for i := range 10 {
		idle.collected(time.Unix(int64(i), 0), heapUse{live: 2 * heapMiB, resident: 8 * heapMiB})
	}
	if idle.percent() != 100 || idle.watching {
		t.Errorf("an idle sidecar has %+v", idle)
	}
	p := busyPacer(heapUse{})
	for live, want := range map[uint64]int{2: 300, 5: 200, 40: 100} {
		if p.collected(time.Unix(int64(10*live), 0), heapUse{live: live * heapMiB}); p.percent() != want {
			t.Errorf("with %d MiB the percentage is %d, want %d", live, p.percent(), want)
		}
	}
}

func TestTheHeadroomFollowsTheLoad(t *testing.T) {
	var p heapPacer
	now := time.Unix(1, 0)
	for _, load := range []struct {
		every time.Duration
		want  uint64
	}{{200 * time.Millisecond, headroomMin}, {10 * time.Millisecond, headroomMax}, {time.Second, headroomMin}} {
		for range 100 {
			now = now.Add(load.every)
			p.collected(now, heapUse{})
		}
		if p.headroom != load.want {
			t.Errorf("with a collection every %v, the headroom is %d, want %d", load.every, p.headroom, load.want)
		}
	}
}

func TestMemoryIsReturnedWhenTheLoadHasEnded(t *testing.T) {
	for resident, first := range map[uint64]int{15 * heapMiB: releaseLate, 60 * heapMiB: releaseSoon} {
		use := heapUse{live: 2 * heapMiB, resident: resident}
		p := busyPacer(use)
		for range 2 * releaseUntil {
			if use.allocated += quietBytes; p.tick(use) || !p.watching {
				t.Fatalf("under load: %+v", p)
			}
		}
		var released []int
		for tick := 1; p.watching; tick++ {
			if p.tick(use) {
				released = append(released, tick)
			}
		}
		if slices.Index(released, first) != 0 || released[len(released)-1] != releaseUntil || p.percent() != 100 {
			t.Errorf("with %d bytes, memory was returned after %v ticks; the percentage is %d", resident, released, p.percent())
		}
		if first == releaseSoon && !slices.Contains(released, 3*ticksPerSecond) {
			t.Errorf("memory was returned after %v ticks, and not when the cache of broadcasts had shrunk", released)
		}
		if p.collected(time.Unix(1000, 0), use); p.watching {
			t.Errorf("with %d bytes, a collection of the idle sidecar starts this again", resident)
		}
	}
}

func TestACollectionIsNoticed(t *testing.T) {
	collected := nextCollection()
	runtime.GC()
	select {
	case <-collected:
	case <-time.After(time.Minute):
		t.Error("it was not noticed")
	}
}
