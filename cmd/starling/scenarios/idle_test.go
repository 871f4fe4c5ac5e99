package scenarios

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/node/nodetest"
)

// Wake-ups decide how much CPU time an idle sidecar needs. In each second it has four of its own, whatever the number
// of its links, and one for the ping of each peer. Probes, shuffles and beacons add about three.
func TestAnIdleSidecarWakesOnlyOnItsBeatAndForItsPeers(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 10}, func(t *testing.T, w world) {
		const seconds = 60
		w.Sleep(time.Minute)
		before := map[*nodetest.Node]int{}
		for _, n := range w.Nodes() {
			before[n] = n.WakeUps()
		}
		w.Sleep(seconds * time.Second)
		for _, n := range w.Nodes() {
			status, err := n.Client().Status(w.Context())
			check(t, err)
			rate, links := float64(n.WakeUps()-before[n])/seconds, status.Links
			t.Logf("%s has %d links, and wakes %.1f times per second", n.Name, links, rate)
			if rate < 3 || rate > float64(4+links+4) {
				t.Errorf("%s must wake between 3 and %d times per second", n.Name, 4+links+4)
			}
		}
	})
}
