package dns

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

func TestACachedSampleCountsOnce(t *testing.T) {
	var d draws
	began := time.Unix(1e9, 0)
	// A cache counts a TTL of ten seconds down.
	for second := 0; second < 40; second += 2 {
		ttl := time.Duration(10-second%10) * time.Second
		samples := []found{
			{cands: make([]discovery.Candidate, 8), ttl: ttl},
			{cands: make([]discovery.Candidate, 20), ttl: time.Second},
			{ttl: time.Hour},
		}
		want := 0
		if second%10 == 0 {
			want = 8
		}
		if got := d.count(began.Add(time.Duration(second)*time.Second), samples); got != want {
			t.Errorf("after %d s: drawn is %d, want %d", second, got, want)
		}
	}
}

func TestOnlyARandomSelectionIsDrawn(t *testing.T) {
	for name, c := range map[string]struct {
		rounds []result
		want   int
	}{
		"an address has returned": {[]result{first, second, first}, 1},
		"it may be a deployment":  {[]result{first, second}, 0},
		"it is truncated":         {[]result{first, second, first, truncated(second)}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			z := zone{}
			d := sourceOf(t, z, "a.")
			var last discovery.Partial
			for _, r := range c.rounds {
				z["a. A"] = r
				time.Sleep(time.Hour) // virtual time: no cache has the previous response
				last, _ = d.queryAll(t.Context()).Seen.(discovery.Partial)
			}
			if last.Drawn != c.want {
				t.Errorf("%s: drawn is %d, want %d", name, last.Drawn, c.want)
			}
		})
	}
}
