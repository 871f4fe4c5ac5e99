// Package e2e has the tests that need root. They run real sidecars in network namespaces and cause network failures. `make e2e`
// runs them. If iproute2 or nftables is missing, the tests install it and log a message.
package e2e

import (
	"fmt"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

// A network has one host for each node, and two switches that are connected by a trunk.
//
//	node-1 ── left ═══ trunk ═══ right ── node-5
//	node-2 ──┘                     └──── node-6
type network struct {
	*netns.Net
	t     *testing.T
	hosts []*netns.Host // hosts of the nodes, in the order of the nodes
}

// newNetwork creates the network until the end of the test. The first half of the nodes is connected to the left switch.
func newNetwork(t *testing.T, nodes int) *network {
	t.Helper()
	n := &network{Net: netns.New(t), t: t}
	n.Switch("left")
	n.Switch("right")
	n.Trunk("left", "right")
	for i := range nodes {
		at := "left"
		if i >= nodes/2 {
			at = "right"
		}
		n.hosts = append(n.hosts, n.Host(fmt.Sprintf("node-%d", i+1), at, address(i+1)+"/24"))
	}
	return n
}

func address(node int) string { return fmt.Sprintf("10.77.0.%d", node) }

// number returns the number of a node, from 1.
func number(t *testing.T, name string) int {
	t.Helper()
	var i int
	if _, err := fmt.Sscanf(name, "node-%d", &i); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return i
}

// host returns the host of a node.
func (n *network) host(name string) *netns.Host { return n.hosts[number(n.t, name)-1] }

// options returns the options for a cluster in this network. The contacts are one node on the left side and two nodes on the
// right side.
func (n *network) options() localcluster.Options {
	nodes := len(n.hosts)
	contacts := fmt.Sprintf("%s:7827, %s:7827, %s:7827", address(1), address(nodes/2+1), address(nodes))
	return localcluster.Options{
		Nodes: nodes, NoApps: true,
		Wrap: func(name string) []string { return n.host(name).Enter() },
		Change: func(name string, s *localcluster.Settings) {
			s.Listen = address(number(n.t, name)) + ":7827"
			s.Sources = "[{kind: static, complete: false, refresh: 1s, contacts: [" + contacts + "]}]"
		},
	}
}
