package dns

import (
	"testing"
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
