package nodetest_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// majority returns an error unless exactly the given nodes report a majority.
func majority(t *testing.T, c *nodetest.Cluster, want ...*nodetest.Node) error {
	for has, nodes := range map[bool][]*nodetest.Node{true: want, false: c.Except(want...)} {
		for _, n := range nodes {
			if s, err := n.Client().Status(t.Context()); err != nil || s.GetMajority() != has {
				return fmt.Errorf("%s: majority %t, error %w", n.Name, s.GetMajority(), err)
			}
		}
	}
	return nil
}

func TestBothSidesOfAPartitionWorkAndJoinAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 5})
		small, large := c.Nodes()[:2], c.Nodes()[2:]
		c.Partition(small...)
		c.Await("only the large side has a majority", 15*time.Second, func() error { return majority(t, c, large...) })
		c.Await("the small side lists only itself", 10*time.Second, func() error { return c.Complete(2, large...) })
		c.Await("the large side lists only itself", 10*time.Second, func() error { return c.Complete(3, small...) })
		c.WantVerdicts(small[0].Multicall(), large, client.Down)
		c.WantVerdicts(large[0].Multicall(), small, client.Down)

		c.Heal()
		c.Await("the sides have joined", 20*time.Second, func() error { return c.Complete(5) })
		if err := majority(t, c, c.Nodes()...); err != nil {
			t.Error(err)
		}
		c.WantVerdicts(small[0].Multicall(), nil)
	})
}

// The limits are those of "What happens when a part fails" in docs/reference/membership.md.
func TestAFailedNodeIsDownInThePromisedTimeAndReturns(t *testing.T) {
	for _, f := range []struct {
		name         string
		limit        time.Duration
		fail, repair func(c *nodetest.Cluster)
	}{
		{
			"sidecar crashes", 500 * time.Millisecond,
			func(c *nodetest.Cluster) { c.Node(1).Kill() }, func(c *nodetest.Cluster) { c.Node(1).Start() },
		},
		{"sidecar hangs", 7 * time.Second, func(c *nodetest.Cluster) { c.Node(1).Pause() }, func(c *nodetest.Cluster) { c.Node(1).Resume() }},
		{"machine fails", 7 * time.Second, func(c *nodetest.Cluster) { c.Partition(c.Node(1)); c.Node(1).Kill() }, func(c *nodetest.Cluster) { c.Heal(); c.Node(1).Start() }},
	} {
		t.Run(f.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Nodes: 5})
				others := c.Watch(c.Except(c.Node(1))...)
				f.fail(c)
				others.Await("down", "node-1", f.limit)
				f.repair(c)
				c.Await("the node has returned", 5*time.Second, func() error { return c.Complete(5) })
				others.Want("down", "", 1)
			})
		})
	}
}

func TestADelayHasOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2})
		c.Delay(c.Node(1), c.Node(2), 100*time.Millisecond)
		began := time.Now()
		c.WantVerdicts(c.Node(1).Multicall(), nil)
		if took, want := time.Since(began), 100*time.Millisecond+2*nodetest.Latency; took != want {
			t.Errorf("the call took %v, want %v", took, want)
		}
	})
}

func TestAStoppedNodeSavesItsStateAndAKilledOneDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.Options{Nodes: 1, ConfigOf: func(n *nodetest.Node) string {
			return fmt.Sprintf("state: {folder: %q}", filepath.Join(n.Dir(), "state"))
		}}).Node(1)
		flags := n.Client().Bucket("flags")
		for _, step := range []struct {
			value string
			end   func()
		}{{"saved", n.Stop}, {"lost", n.Kill}} {
			if err := flags.Put(t.Context(), "key", client.Text(step.value)); err != nil {
				t.Fatal(err)
			}
			step.end()
			time.Sleep(10 * time.Second) // the killed node must not write later either
			n.Start()
			if got, err := flags.Entries(t.Context()); err != nil || len(got) != 1 || got[0].Value.String() != "saved" {
				t.Errorf("after the value %q: %+v, %v", step.value, got, err)
			}
		}
	})
}
