package histogram

import (
	"fmt"
	"testing"
	"time"
)

func TestADurationCountsInEachBucketWhoseBoundItDoesNotExceed(t *testing.T) {
	var h Histogram
	for _, d := range []time.Duration{time.Millisecond, 1500 * time.Microsecond, time.Hour} {
		h.Observe(d)
	}
	count, sum, upTo := h.Read()
	if count != 3 || sum != 3600.0025 {
		t.Errorf("%d durations with the sum %v", count, sum)
	}
	for bound, want := range map[float64]uint64{.0005: 0, .001: 1, .0025: 2, 60: 2} {
		if upTo[bound] != want {
			t.Errorf("%d durations up to %v s, want %d", upTo[bound], bound, want)
		}
	}
}

func TestMethodsAboveTheLimitShareTheirHistograms(t *testing.T) {
	var table Table
	for i := range methodsMax + 20 {
		for range 2 {
			table.Observe(fmt.Sprint("method-", i), "replied", time.Second)
		}
	}
	all := table.Read()
	other := all[Series{Other, "replied"}]
	if count, _, _ := other.Read(); len(all) != methodsMax+1 || count != 40 {
		t.Errorf("%d histograms, %d durations of other methods", len(all), count)
	}
}
