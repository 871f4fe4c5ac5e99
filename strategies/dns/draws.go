package dns

import (
	"cmp"
	"time"
)

// draws counts at most one sample per TTL, because a cache repeats a response for that long.
type draws struct {
	ttl    time.Duration // the longest one so far, because a cache reports only the time that remains
	lastAt time.Time
}

// count returns [discovery.Partial.Drawn] for the samples of one round.
func (d *draws) count(now time.Time, samples []found) (size int) {
	for _, f := range samples {
		if n := len(f.cands); n > 0 { // a name without records selects nothing
			d.ttl = max(d.ttl, f.ttl, time.Second)
			size = min(cmp.Or(size, n), n) // an address can be under any of the names
		}
	}
	if now.Sub(d.lastAt) < d.ttl {
		return 0
	}
	d.lastAt = now
	return size
}
