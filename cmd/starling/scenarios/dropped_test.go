package scenarios

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

func TestACallWaitsForARestartUnlessTheListDroppedTheAddressWellBefore(t *testing.T) {
	quick.SkipHeavy(t)
	for ahead, waits := range map[time.Duration]bool{0: true, 1500 * time.Millisecond: true, 3 * time.Second: false} {
		t.Run(ahead.String(), func(t *testing.T) {
			inShop(t, noKeys, func(t *testing.T, s *shop) {
				listInFile(s.gateways[0], shopList[1:]...)
				s.must(s.gateways[1], "drain") // so that the first gateway reads its list now
				s.Sleep(ahead)
				s.caches[0].Stop()
				s.Go(func() {
					<-time.After(2500 * time.Millisecond) // in virtual time
					s.caches[0].Start()
				})
				_, text := s.purge(1)
				s.Sleep(time.Minute)
				if strings.Contains(text, "its sidecar restarts") != waits {
					t.Errorf("want a wait: %t, got:\n%s", waits, text)
				}
				if waits {
					s.wantRuns("PURGE /1", "PURGE /1", "PURGE /1")
				} else {
					s.wantRuns("BAN /", "PURGE /1", "PURGE /1")
				}
			})
		})
	}
}
