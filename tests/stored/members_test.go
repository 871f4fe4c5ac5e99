package stored

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
)

// needsMembers returns the test of a members file. A node that ignored it would take itself for the whole cluster.
func needsMembers(all, needed int) func(*testing.T, sample) {
	return func(t *testing.T, s sample) {
		c := newCluster(t, 0, "")
		var nodes []*nodetest.Node
		for _, name := range savedNames(t, s)[:needed] {
			n := c.Add(name)
			s.copyTo(n, "members")
			nodes = append(nodes, n)
		}

		for _, n := range nodes[:needed-1] {
			n.Start()
		}
		c.Sleep(10 * time.Second)
		status, err := nodes[0].Client().Status(t.Context())
		check(t, err)
		want := fmt.Sprintf("reaches %d of the %d members that it had before its restart", needed-1, all)
		wantPart(t, "the reason against a majority", status.GetNoMajorityReason(), want)

		nodes[needed-1].Start()
		c.Await("enough members are back", 10*time.Second, func() error {
			if status, err := nodes[0].Client().Status(t.Context()); !status.GetMajority() {
				return fmt.Errorf("there is no majority: %q, %w", status.GetNoMajorityReason(), err)
			}
			return nil
		})
	}
}

// savedNames returns the names in a members file, beginning with node-1.
func savedNames(t *testing.T, s sample) (names []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`"name":"(node-\d+)"`).FindAllStringSubmatch(s.read("members"), -1) {
		names = append(names, m[1])
	}
	slices.Sort(names)
	return names
}

// The two cached members do not know each other, so the node finds each only through its own line of the cache.
func findsTheCachedMembers(t *testing.T, s sample) {
	c := nodetest.New(t, nodetest.Options{Nodes: 3, ConfigOf: func(n *nodetest.Node) string {
		return fmt.Sprintf("discovery: {cache_file: %q}", filepath.Join(n.Dir(), "cache"))
	}})
	c.Node(1).WriteFile("cache", s.read("cache"))
	c.StartAll()
	c.Await("the cluster has formed", time.Minute, func() error { return c.Complete(3) })
}

// Nodes accept each other if their keys yield the same authority.
func keepsItsAuthority(t *testing.T, s sample) {
	const want = "23661caf" // computed by the code that wrote the key
	key, err := keys.Parse(s.read("key"))
	check(t, err)
	source, err := keys.FromKeys(nodetest.ClusterName, key)
	check(t, err)
	if got, _ := keys.Authorities(source); got != want {
		t.Errorf("the authority of the key has the fingerprint %s, want %s", got, want)
	}

	// One node reads the file, and the other has the same key in its configuration.
	c := nodetest.New(t, nodetest.Options{Nodes: 2, ConfigOf: func(n *nodetest.Node) string {
		if n.Name == "node-2" {
			return ""
		}
		return fmt.Sprintf("security: {key: %q}", "file:"+n.WriteFile("key", s.read("key")))
	}})
	c.Key = key
	c.StartAll()
	c.Await("the cluster has formed", time.Minute, func() error { return c.Complete(2) })
}

func wantMajority(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	c.Await("node-1 has a majority", 5*time.Minute, func() error {
		if status, err := c.Node(1).Client().Status(t.Context()); !status.GetMajority() {
			return fmt.Errorf("there is no majority: %q, %w", status.GetNoMajorityReason(), err)
		}
		return nil
	})
}

// The node had left, so the two members in its file do not count against a cluster of two new ones.
func countsAsNew(t *testing.T, s sample) {
	c := nodetest.New(t, nodetest.Options{Nodes: 1, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		list := n.WriteFile("nodes", "10.0.0.1:7827\n10.0.0.9:7827\n")
		return fmt.Sprintf("discovery: {sources: [{kind: file, path: %q, complete: true}]}", list)
	}})
	s.copyTo(c.Node(1), "members")
	c.Node(1).Start()
	c.AddAt("new", netip.MustParseAddr("10.0.0.9")).Start()
	wantMajority(t, c)
}

// The node reaches only two of five seeds, so the next file must show too that an operator has allowed that.
func needsNoSeeds(t *testing.T, s sample) {
	c := nodetest.New(t, nodetest.Options{Nodes: 5, NoApps: true})
	s.copyTo(c.Node(1), "members")
	c.Node(1).Start()
	c.Node(2).Start()
	wantMajority(t, c)

	c.Sleep(time.Minute)
	text, err := os.ReadFile(c.Node(1).MembersFile())
	check(t, err)
	wantPart(t, "the next file", string(text), `"name":"node-2"`)
	wantPart(t, "the next file", string(text), `"forced":true`)
}
