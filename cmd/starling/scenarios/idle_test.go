package scenarios

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

// Wake-ups decide how much CPU time an idle sidecar needs. In each second it has four of its own, whatever the number
// of its links, and one for the ping of every other peer. Pongs, probes and beacons add less than two.
func TestAnIdleSidecarWakesOnlyOnItsBeatAndForItsPeers(t *testing.T) {
	quick.SkipHeavy(t)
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
			if most := 4 + float64(links)/2 + 2; rate < 3 || rate > most {
				t.Errorf("%s must wake between 3 and %v times per second", n.Name, most)
			}
		}
	})
}
