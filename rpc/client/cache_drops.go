package client

import (
	"hash/maphash"
	"time"
)

// dropsMax limits the keys of one period of secondDrops: 25,000 a second.
const dropsMax = 125_000

// secondDrops knows when the keys that were just invalidated are dropped again. It keeps their hashes for two periods
// of cacheBound, so that it never has to search for old ones. The zero value is empty.
type secondDrops struct {
	seed         maphash.Seed
	newer, older map[uint64]time.Duration
	periodEnds   time.Duration
	all          time.Duration // when all keys are dropped again
	fullUntil    time.Duration
}

// add notes an invalidation, and reports whether the limit begins to apply. All keys then stand for further ones.
func (d *secondDrops) add(key string, now time.Duration) (becomesFull bool) {
	d.age(now)
	switch {
	case key == allKeys:
		d.all = now + cacheBound
	case len(d.newer) < dropsMax:
		d.newer[maphash.String(d.seed, key)] = now + cacheBound
	default:
		becomesFull = d.fullUntil <= now
		d.all = now + cacheBound
		d.fullUntil = d.all
	}
	return becomesFull
}

// of returns when a key is dropped again. That can be in the past.
func (d *secondDrops) of(key string) time.Duration {
	if d.newer == nil {
		return 0
	}
	hash := maphash.String(d.seed, key)
	return max(d.newer[hash], d.older[hash], d.all)
}

// age begins the next period if that is due.
func (d *secondDrops) age(now time.Duration) {
	if d.newer == nil {
		d.seed = maphash.MakeSeed()
	}
	if now >= d.periodEnds {
		d.older = d.newer
		d.newer = map[uint64]time.Duration{}
		d.periodEnds = now + cacheBound
	}
}
