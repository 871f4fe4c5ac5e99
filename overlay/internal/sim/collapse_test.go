package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// busyCluster is a cluster on shared cores whose nodes take turns calling all.
type busyCluster struct {
	*World
	cpu  *CPU
	turn int
}

func startBusy(t *testing.T, seed uint64, nodes int, cores float64) *busyCluster {
	t.Helper()
	c := &busyCluster{World: startSettled(t, seed, nodes), cpu: &CPU{Cores: cores}}
	c.cpu.nodes = slices.Clone(c.Nodes)
	for _, n := range c.Nodes {
		n.cpu = c.cpu
	}
	return c
}

// callFor makes three calls in each second.
func (c *busyCluster) callFor(seconds int) (calls []*Call) {
	for range 3 * seconds {
		callers := slices.DeleteFunc(c.Running(), func(n *Node) bool { return n.synced < 0 })
		c.turn++
		calls = append(calls, callers[c.turn%len(callers)].Ask(protocol.Selector{}, 5*time.Second, 32, 0))
		c.Run(time.Second / 3)
	}
	return calls
}

// loseZone takes the power from a third of the nodes for 30 s.
func (c *busyCluster) loseZone() {
	zone := slices.Clone(c.Nodes[len(c.Nodes)*2/3:])
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr())
	}
	for _, n := range zone {
		c.PowerOff(n)
	}
	c.callFor(30)
	for _, old := range zone {
		n := c.Restart(old)
		n.RunOn(c.cpu)
		n.Contacts(addrs...)
	}
}

// countFailed returns the number of calls with a target that has not replied.
func countFailed(calls []*Call) (failed int) {
	for _, call := range calls {
		if repliedBut(call, nil) != "" {
			failed++
		}
	}
	return failed
}

// The cores carry the cluster and its calls, but neither a connection from each caller to each late node, nor another
// ping for each late one.
func TestAnOverloadEndsWhenItsCauseEnds(t *testing.T) {
	quick.SkipHeavy(t)
	nodes := 100
	if testing.Short() {
		nodes = 70 // with fewer, each caller connects to all others in advance
	}
	forSeeds(t, 1, func(t *testing.T, seed uint64) {
		c := startBusy(t, seed, nodes, 0.022*float64(nodes))
		c.callFor(5)
		c.SetBehavior(Behavior{Work: 700 * time.Millisecond})
		slow := c.callFor(20)
		c.SetBehavior(Behavior{})
		c.callFor(5)
		if failed := countFailed(slow); failed > 0 {
			t.Errorf("seed %d: with slow handlers, %d of %d calls fail", seed, failed, len(slow))
		}
		c.loseZone()
		c.callFor(20)
		later := c.callFor(10)
		c.Run(6 * time.Second)
		mustBeValid(t, c.World)
		if failed := countFailed(later); failed > 0 {
			t.Errorf("seed %d: 20 s after the nodes' return, %d of %d calls fail", seed, failed, len(later))
		}
	})
}
