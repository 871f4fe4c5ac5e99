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
	for _, c := range []struct {
		live, scanned uint64
		want          int
	}{{2, 2, 325}, {5, 2, 200}, {10, 2, 50}, {10, 10, 100}, {40, 2, 50}, {40, 45, 100}} {
		if p.collected(time.Unix(100, 0), heapUse{live: c.live * heapMiB, scanned: c.scanned * heapMiB}); p.percent() != c.want {
			t.Errorf("%+v: the percentage is %d", c, p.percent())
		}
	}
}

func TestOnlyLargePayloadsGetALargeHeadroom(t *testing.T) {
	use := heapUse{live: 4 * heapMiB, resident: 30 * heapMiB}
	p := busyPacer(use)
	for i, load := range []struct {
		ticks        int
		small, large uint64 // MiB in each tick
		headroom     int
	}{{20, 100, 0, 10}, {1, 0, 8, 16}, {1, 0, 100, 20}, {20, 0, 4, 20}, {largeFor - 1, 100, 0, 20}, {1, 100, 0, 10}} {
		for range load.ticks {
			use.allocated, use.large = use.allocated+(load.small+load.large)*heapMiB, use.large+load.large*heapMiB
			if release, last := p.tick(use), i == 5; release != last {
				t.Errorf("under load %d, release is %v", i, release)
			}
		}
		if got := p.percent() * 4 / 100; got != load.headroom {
			t.Errorf("after load %d, the headroom is %d MiB, want %d", i, got, load.headroom)
		}
	}
}

func TestALastingExcessIsReturnedAlsoUnderLoad(t *testing.T) {
	use := heapUse{live: 4 * heapMiB, resident: 50 * heapMiB}
	p := busyPacer(use)
	var released []int
	for tick, excess := range []uint64{30, 0, 30, 3, 3, 30, 30, 30, 0} {
		if use.allocated, use.excess = use.allocated+quietBytes, excess*heapMiB; p.tick(use) {
			released = append(released, tick)
		}
	}
	if !slices.Equal(released, []int{6}) {
		t.Errorf("memory was returned at the ticks %v", released)
	}
}

func TestLargeObjectsAreToldFromSmallOnes(t *testing.T) {
	read := heapReader()
	before := read()
	var kept [][]byte
	for range 64 {
		kept = append(kept, make([]byte, 64<<10), make([]byte, 24<<10))
	}
	runtime.GC() // it completes the counts
	after := read()
	runtime.KeepAlive(kept)
	large, all := int64(after.large-before.large), int64(after.allocated-before.allocated)
	if large < 64*64<<10 || all-large < 64*24<<10 {
		t.Errorf("%d of %d bytes count as large", large, all)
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

func TestTheLargeHeadroomOutlastsAShortPause(t *testing.T) {
	use := heapUse{live: 4 * heapMiB, resident: 30 * heapMiB}
	p := busyPacer(use)
	use.allocated, use.large = 100*heapMiB, 100*heapMiB
	for pause := range releaseSoon + 1 {
		release := p.tick(use)
		if ended := pause == releaseSoon; release != ended || (p.large == 0) != ended {
			t.Errorf("after %d quiet ticks, release is %v and the headroom %d", pause, release, p.large)
		}
	}
}

func TestALittleTrafficDoesNotKeepTheHeadroomOfABurst(t *testing.T) {
	for perTick, want := range map[uint64]bool{quietBytes: false, busyBytes: true} {
		use := heapUse{live: 3 * heapMiB, resident: 18 * heapMiB}
		p := busyPacer(use)
		for tick := 1; tick <= calmFor; tick++ {
			use.allocated += perTick
			if p.tick(use); (p.percent() > 100) != (want || tick < calmFor) {
				t.Errorf("after %d ticks with %d bytes each, the percentage is %d", tick, perTick, p.percent())
			}
		}
	}
}
