package scenarios

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

// These tests replace the first two nodes together, and with them each copy of the pending recoveries.

func withRecoveringCaches(t *testing.T, test func(t *testing.T, c *caches)) {
	t.Helper()
	withCachesOf(t, func(*nodetest.Node) string { return hasGateway + recoversPurges }, test)
}

// recreate starts successors without files for some stopped nodes, and returns them.
func (c *caches) recreate(prefix string, old ...*nodetest.Node) (fresh []*nodetest.Node) {
	for _, n := range old {
		next := c.AddAt(prefix+n.Name, netip.MustParseAddrPort(n.Address()).Addr())
		next.Start()
		fresh = append(fresh, next)
	}
	return fresh
}

func TestAnAbsentInstanceIsRecoveredAfterAllOthersWereReplaced(t *testing.T) {
	quick.SkipHeavy(t)
	for name, stepsOf := range map[string]func(c *caches, n *nodetest.Node) (begin, end func()){
		"partition": func(c *caches, n *nodetest.Node) (_, _ func()) { return func() { c.Partition(n) }, c.Heal },
		"pause":     func(_ *caches, n *nodetest.Node) (_, _ func()) { return n.Pause, n.Resume },
		"stop":      func(_ *caches, n *nodetest.Node) (_, _ func()) { return n.Stop, n.Start },
		"crash":     func(_ *caches, n *nodetest.Node) (_, _ func()) { return n.Kill, n.Start },
		"restart in a partition": func(c *caches, n *nodetest.Node) (_, _ func()) {
			return func() { c.Partition(n) }, func() { n.Restart(); c.Heal() }
		},
	} {
		for _, prefix := range []string{"", "new-"} {
			t.Run(fmt.Sprintf("%s %q", name, prefix), func(t *testing.T) {
				withRecoveringCaches(t, func(_ *testing.T, c *caches) {
					others := c.Except(c.Node(3))
					begin, end := stepsOf(c, c.Node(3))
					c.Sleep(spread) // or node 3 can learn of a member only in the outage, and take it for a replacement
					begin()
					c.Sleep(30 * time.Second)
					c.purge()
					for _, n := range others {
						n.Stop()
					}
					c.recreate(prefix, others...)
					c.Sleep(10 * time.Second)
					end()
					c.Sleep(3 * time.Minute)
					c.want("BAN", "0 0 1")
				})
			})
		}
	}
}

func TestAnInstanceThatHasMissedNothingOutlastsAllOthersWithoutARecovery(t *testing.T) {
	quick.SkipHeavy(t)
	for name, replace := range map[string]func(c *caches, a, b, last *nodetest.Node){
		"they stop in order": func(c *caches, a, b, _ *nodetest.Node) {
			a.Stop()
			b.Stop()
			c.recreate("", a, b)
		},
		"they crash in turn": func(c *caches, a, b, _ *nodetest.Node) {
			for _, n := range []*nodetest.Node{a, b} {
				n.Kill()
				c.recreate("", n)
				c.Sleep(10 * time.Second)
			}
		},
		"all crash, and keep their files": func(c *caches, a, b, last *nodetest.Node) {
			a.Kill()
			b.Kill()
			last.Kill()
			c.StartAll()
		},
		"its own sidecar restarts afterwards": func(c *caches, a, b, last *nodetest.Node) {
			a.Stop()
			b.Stop()
			c.recreate("", a, b)
			c.Sleep(10 * time.Second)
			last.Restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRecoveringCaches(t, func(_ *testing.T, c *caches) {
				c.purge()
				replace(c, c.Node(1), c.Node(2), c.Node(3))
				c.Sleep(3 * time.Minute)
				c.want("BAN", "0 0 0")
			})
		})
	}
}
