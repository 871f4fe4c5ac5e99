package dns

import "time"

// draws counts at most one sample per TTL, because a cache repeats a response for that long.
type draws struct {
	ttl    time.Duration // the longest one so far, because a cache reports only the time that remains
	lastAt time.Time
}

// count returns [discovery.Partial.Drawn] for the samples of one round, of which there must be one at least.
func (d *draws) count(now time.Time, samples []found) int {
	size := len(samples[0].cands)
	for _, f := range samples {
		d.ttl = max(d.ttl, f.ttl, time.Second)
		size = min(size, len(f.cands)) // an address can be under any of the names
	}
	if now.Sub(d.lastAt) < d.ttl {
		return 0
	}
	d.lastAt = now
	return size
}
