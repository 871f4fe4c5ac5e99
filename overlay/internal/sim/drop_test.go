package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func addExpiring(n *Node, key string, keep time.Duration) {
	n.give(protocol.WriteShared{Key: key, Op: protocol.SharedAdd, Add: 1, Keep: keep})
}

// remembered returns the number of shared entries that a node has, including those that it does not show.
func remembered(n *Node) int {
	n.give(protocol.CopyShared{})
	return len(n.shared.copied.Entries)
}

// Each round uses a new key, and one that the round before has used. The clocks differ, and a partition separates the
// nodes while the counters expire.
func TestExpiredCountersLeaveAndDoNotJoinLaterOnes(t *testing.T) {
	forSeeds(t, 10, func(t *testing.T, seed uint64) {
		const keep = 2 * time.Minute
		cfg := LAN(seed)
		cfg.Skew = 2 * time.Second
		cfg.Groups = func(int) []string { return []string{"a"} }
		w := New(cfg)
		for range 4 {
			w.Start().Contacts(w.Nodes[0].Addr())
		}
		discover(w.Nodes, w.Nodes)
		waitFor(t, w, 20*time.Second, w.Settled)
		w.Partition(w.Nodes[:2])
		for round := range 3 {
			want := map[string]int64{}
			for _, key := range []string{"reused", KeyIn("a", fmt.Sprint("round", round))} {
				for _, n := range w.Nodes[:1+w.rng.IntN(4)] {
					addExpiring(n, key, keep)
					want[key]++
				}
			}
			ends := w.Now() + keep + 2*cfg.Skew
			w.Heal(w.Nodes[:2])
			waitFor(t, w, time.Minute, w.Settled)
			waitFor(t, w, 30*time.Second, allShow(w, "R18", want))
			w.Partition(w.Nodes[:2])
			w.Run(ends - w.Now() + w.between(time.Second, 20*time.Second))
		}
		w.Run(20 * time.Second)
		for _, n := range w.Nodes {
			if left := remembered(n); left > 1 { // an addition just after the expiry has deleted the reused key
				t.Errorf("R18: seed %d: %v still has %d entries", seed, n, left)
			}
		}
	})
}
