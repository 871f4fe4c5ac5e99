package state

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Applications write, nodes crash and start, updates get lost, and the cluster is cut. The cluster checks R1, R2, R3 and R5 after
// each event. In the end all nodes show the same entries (R4).
func TestAllNodesShowTheSameAfterAnyFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Default()
		cfg.ChunkBytes = 600 // so that a pull needs several messages
		c := newCluster(t, rapid.Uint64().Draw(t, "seed"), rapid.IntRange(2, 5).Draw(t, "nodes"), cfg)
		c.loss = rapid.SampledFrom([]float64{0, 0.1, 0.6}).Draw(t, "loss")
		c.delay = time.Duration(rapid.SampledFrom([]int{1, 30, 300}).Draw(t, "delay")) * time.Millisecond
		isCut := false
		for i := range rapid.IntRange(1, 60).Draw(t, "steps") {
			n := c.living()[rapid.IntRange(0, 99).Draw(t, "node")%len(c.living())]
			key := fmt.Sprint("key", rapid.IntRange(0, 3).Draw(t, "key"))
			switch what := rapid.IntRange(0, 11).Draw(t, "what"); what {
			case 0, 1, 2, 3:
				c.put(n, key, fmt.Sprint("value", i))
			case 4, 5:
				c.delete(n, key)
			case 6, 7, 8:
				c.run(time.Duration(rapid.SampledFrom([]int{1, 5, 30, 300, 3000, 20_000}).Draw(t, "wait")) * time.Millisecond)
			case 9:
				if isCut = !isCut; isCut {
					c.cut(n)
				} else {
					c.heal()
				}
			case 10:
				if len(c.living()) > 2 {
					c.crash(n)
					c.start(n.side)
					c.relink()
				}
			case 11: // a node is declared down although it is alive
				for _, o := range c.living() {
					if o.side == n.side {
						c.declare(o, n)
						break
					}
				}
				c.gossipMembers()
			}
		}
		c.heal()
		c.run(10 * time.Second)
		c.gossipMembers() // the sides may have declared each other down in the meantime
		c.run(30 * time.Second)
		c.expectEqual()
	})
}
