package client

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// loneCache returns a cache without a sidecar. A value is the number of its load.
func loneCache() *Cache[int] {
	loads := 0
	return &Cache[int]{
		client: &Client{opts: Options{Log: slog.New(slog.DiscardHandler)}, closing: context.Background()},
		began:  time.Now(), opts: CacheOptions{TTL: time.Hour, MaxSize: 10}, entries: map[string]*cached[int]{},
		load: func(context.Context, string) (int, error) {
			loads++
			return loads, nil
		},
	}
}

// loadsAfterLeases reads a key before and after five seconds with leases, and returns the number of loads.
func loadsAfterLeases(t *testing.T, c *Cache[int], clockStep time.Duration) int {
	t.Helper()
	_, _ = c.Get(t.Context(), "a")
	for range 5 {
		time.Sleep(time.Second)
		c.renew(&starlingv1.CacheLease{SureAt: time.Now().Add(clockStep).UnixMilli()})
	}
	loads, _ := c.Get(t.Context(), "a")
	return loads
}

func TestAClockThatIsSetBackDoesNotProlongALease(t *testing.T) {
	for step, want := range map[time.Duration]int{0: 1, time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			c := loneCache()
			c.renew(&starlingv1.CacheLease{SureAt: time.Now().UnixMilli()})
			if got := loadsAfterLeases(t, c, step); got != want {
				t.Errorf("%d loads after a step of %v, want %d", got, step, want)
			}
		})
	}
}

func TestALeaseWaitsForTheInvalidationsBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := loneCache()
		c.renew(&starlingv1.CacheLease{SureAt: time.Now().UnixMilli()})
		c.messages.Store(&subscription{events: newQueue[*delivery]()}) // nothing reads it
		if got := loadsAfterLeases(t, c, 0); got != 2 || !strings.Contains(c.logged, "arrive faster") {
			t.Errorf("%d loads, and the log has %q", got, c.logged)
		}
	})
}

func TestOtherKeysShortenALifeOnlyBeyondALimit(t *testing.T) {
	for rate, wantReports := range map[int]int{21_000: 0, 26_000: 1} {
		var drops secondDrops
		now, reports := time.Duration(0), 0
		for n := range 12 * rate {
			now = time.Duration(n) * time.Second / time.Duration(rate)
			if drops.add(strconv.Itoa(n), now) {
				reports++
			}
			if earlier := n - 49*rate/10; earlier >= 0 && drops.of(strconv.Itoa(earlier)) <= now {
				t.Fatalf("at %d a second, the key %d is forgotten at %v", rate, earlier, now)
			}
		}
		if isShort := drops.of("unchanged") > now; reports != wantReports || isShort != (wantReports > 0) {
			t.Errorf("at %d a second, there are %d reports, and a life is short: %v", rate, reports, isShort)
		}
	}
}
