package hyparview

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

func TestFiveNodesBecomeAFullMesh(t *testing.T) {
	for seed := range quick.Seeds(100) {
		c := newCluster(t, seed)
		c.directory = true
		all := c.startMany(5)
		for _, n := range all {
			n.contacts(all...)
		}
		c.runUntil("five nodes are a full mesh", 2*time.Second, c.fullMesh)
		before := c.changes
		c.run(5 * time.Minute)
		if !c.fullMesh() || c.changes != before {
			t.Fatalf("seed %d: the links of the full mesh changed %d times\n%s", seed, c.changes-before, c.describe())
		}
	}
}

func TestSixNodesWithOneContactBecomeAFullMesh(t *testing.T) {
	for seed := range quick.Seeds(50) {
		c := newCluster(t, seed)
		c.directory = true
		all := c.startMany(6)
		for _, n := range all {
			n.contacts(all[0])
		}
		c.runUntil("six nodes are a full mesh", 3*time.Second, c.fullMesh)
	}
}

func TestAFullMeshReplacesABrokenLink(t *testing.T) {
	for seed := range quick.Seeds(20) {
		c := newCluster(t, seed)
		c.directory = true
		all := c.startMany(5)
		for _, n := range all {
			n.contacts(all...)
		}
		c.runUntil("the nodes are a full mesh", 2*time.Second, c.fullMesh)
		c.breakLink(all[1], all[3], time.Second)
		c.run(3 * time.Second)
		if c.fullMesh() {
			t.Fatal("the nodes connected again during the cool-down")
		}
		c.runUntil("the nodes are a full mesh again", 15*time.Second, c.fullMesh)
	}
}

func TestSixtyFourNodesWithThreeContactsBecomeOneCluster(t *testing.T) {
	worst, changes, dials := time.Duration(0), 0, 0
	for seed := range quick.Seeds(20) {
		c := newCluster(t, seed)
		all := c.startMany(64)
		for _, n := range all {
			n.contacts(all[:3]...)
		}
		worst = max(worst, c.runUntil("64 nodes are a healthy cluster", 5*time.Second, c.healthy))
		changes, dials = max(changes, c.changes), max(dials, c.dials)
	}
	t.Logf("at most %v, %d changes of views and %d dials", worst, changes, dials)
}

func TestNineNodesWithOneContactBecomeOneCluster(t *testing.T) {
	for seed := range quick.Seeds(50) {
		c := newCluster(t, seed)
		all := c.startMany(9)
		for _, n := range all {
			n.contacts(all[0])
		}
		c.runUntil("nine nodes are connected", 3*time.Second, c.connected)
		c.runUntil("the cluster is healthy", 30*time.Second, c.healthy)
	}
}

func TestANewNodeGetsLinksToFullNodes(t *testing.T) {
	for seed := range quick.Seeds(20) {
		c := newCluster(t, seed)
		all := c.startMany(6)
		for _, n := range all {
			n.contacts(all...)
		}
		c.runUntil("the nodes are a full mesh", time.Minute, c.fullMesh)
		for range 10 {
			n := c.start()
			n.contacts(all[:3]...)
			c.runUntil("the cluster with the new node is healthy", 30*time.Second, c.healthy)
		}
	}
}

func TestTheClusterIsHealthyAfterHalfOfItCrashed(t *testing.T) {
	for seed := range quick.Seeds(10) {
		c := healthyCluster(t, seed, 64)
		for i, n := range c.nodes {
			if i%2 == 1 {
				c.crash(n)
			}
		}
		c.runUntil("the cluster is healthy again", 10*time.Second, c.healthy)
	}
}

func TestTheClusterIsHealthyAfterFourFifthsOfItCrashed(t *testing.T) {
	for seed := range quick.Seeds(10) {
		c := healthyCluster(t, seed, 60)
		for i, n := range c.nodes {
			if i%5 != 0 {
				c.crash(n)
			}
		}
		living := c.living()
		c.runUntil("the cluster is healthy again", 60*time.Second, func() bool {
			for _, n := range living {
				if n.wanted > 0 { // discovery returns new contacts
					n.wanted = 0
					n.contacts(living...)
				}
			}
			return c.healthy()
		})
	}
}

// Nodes that are down leave all views (H12), also without a directory.
func TestANodeThatCrashedLeavesAllViews(t *testing.T) {
	for seed := range quick.Seeds(2) {
		c := healthyCluster(t, seed, 32)
		dead := c.nodes[7]
		c.crash(dead)
		c.run(15 * time.Minute)
		for _, n := range c.living() {
			if n.active.Has(dead.info.ID) || n.passive.Has(dead.info.ID) {
				t.Errorf("seed %d: node %d still has the node in its views", seed, n.i)
			}
		}
	}
}

// Without faults the views stop changing (H13).
func TestAHealthyClusterHardlyChanges(t *testing.T) {
	c := healthyCluster(t, 3, 65)
	c.run(time.Minute)
	before, dials := c.changes, c.dials
	c.run(5 * time.Minute)
	if perNode := float64(c.changes-before) / 65 / 5; perNode > 1 {
		t.Errorf("%.1f changes of views per minute and node, want at most 1", perNode)
	}
	if perNode := float64(c.dials-dials) / 65 / 5; perNode > 10 {
		t.Errorf("%.1f dials per minute and node, want at most 10", perNode)
	}
}

func TestABrokenLinkDoesNotAffectOtherLinks(t *testing.T) {
	c := newCluster(t, 5)
	c.directory = true
	all := c.startMany(5)
	for _, n := range all {
		n.contacts(all...)
	}
	c.runUntil("the nodes are a full mesh", 2*time.Second, c.fullMesh)
	before := c.changes
	for range 30 * 60 / 2 { // half an hour
		c.run(2 * time.Second)
		if _, ok := all[0].Link(all[1].info.ID); ok {
			c.breakLink(all[0], all[1], time.Second)
		}
	}
	// Cool-downs double up to a minute, so each node has at most two changes per minute.
	if n := c.changes - before; n > 4*30 {
		t.Errorf("%d changes of views in half an hour, want at most 120", n)
	}
	if got := all[2].active.Len(); got != 4 {
		t.Errorf("another node has %d links, want 4", got)
	}
}

func TestTheSameSeedGivesTheSameRun(t *testing.T) {
	run := func() (string, int) {
		c := healthyCluster(t, 11, 30)
		c.crash(c.nodes[4])
		c.run(time.Minute)
		return c.describe(), c.messages
	}
	a, n := run()
	b, m := run()
	if a != b || n != m {
		t.Fatal("two runs of one seed differ")
	}
}
