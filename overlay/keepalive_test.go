package overlay

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheUserTimeoutIsShortForDataAndAllowsAllKeepaliveProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now atomic.Int64
		u := userTimeout{set: func(d time.Duration) { now.Store(int64(d)) }, unacked: 3 * time.Second, beat: time.Now()}
		for range 20 { // at different times between two checks
			u.beforeWrite()
			<-time.After(u.unacked)
			if got := time.Duration(now.Load()); got != u.unacked {
				t.Fatalf("while data can be unacknowledged, the timeout is %v", got)
			}
			<-time.After(keepAlive.Idle - u.unacked - 300*time.Millisecond)
			if got := time.Duration(now.Load()); got != 13*time.Second {
				t.Fatalf("before the first probe, the timeout is %v", got)
			}
		}
	})
}
