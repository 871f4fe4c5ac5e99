package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

// A village has one switch, and a host for each node. The nodes select their advertised addresses themselves.
type village struct {
	t     *testing.T
	hosts []*netns.Host
}

// newVillage creates the hosts. Each address is a format with the number of the host. The hosts get the addresses in the given
// order.
func newVillage(t *testing.T, nodes int, addresses ...string) *village {
	t.Helper()
	net := netns.New(t)
	net.Switch("sw")
	v := &village{t: t}
	for i := range nodes {
		v.hosts = append(v.hosts, net.Host(fmt.Sprintf("node-%d", i+1), "sw", numbered(addresses, i+1)...))
	}
	return v
}

func numbered(formats []string, i int) (list []string) {
	for _, f := range formats {
		if strings.Contains(f, "%d") {
			f = fmt.Sprintf(f, i)
		}
		list = append(list, f)
	}
	return list
}

// start starts one node on each host. All nodes have the same contacts.
func (v *village) start(contacts ...string) *clustertest.Cluster {
	v.t.Helper()
	return clustertest.Start(v.t, localcluster.Options{
		Nodes: len(v.hosts), NoApps: true,
		Wrap: func(name string) []string { return v.hosts[number(v.t, name)-1].Enter() },
		Change: func(_ string, s *localcluster.Settings) {
			s.Listen = ":7827"
			s.Sources = `[{kind: static, refresh: 1s, contacts: ["` + strings.Join(contacts, `", "`) + `"]}]`
		},
	})
}

// run runs a program on the host of a node.
func (v *village) run(node int, name string, args ...string) {
	v.t.Helper()
	if out, err := v.hosts[node-1].Command(v.t.Context(), name, args...).CombinedOutput(); err != nil {
		v.t.Fatalf("%s %v on node %d: %v: %s", name, args, node, err, out)
	}
}

// awaitAddresses waits until each node knows the addresses of all nodes.
func awaitAddresses(t *testing.T, w *clustertest.Cluster, format string, from int) {
	t.Helper()
	var want []string
	for i := range w.Nodes() {
		want = append(want, fmt.Sprintf(format, from+i))
	}
	slices.Sort(want)
	w.Await(fmt.Sprintf("all nodes advertise "+format+" and the following addresses", from), heal, func() error {
		for _, b := range w.Nodes() {
			list, err := b.Client().Members(t.Context())
			if err != nil {
				return err
			}
			var got []string
			for _, m := range list {
				got = append(got, strings.Join(m.Addresses, " "))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("%s knows %q, want %q", b.Name, got, want)
			}
		}
		return nil
	})
}

// Virtual machines often have a first address that is the same on all of them and is used only for outgoing connections.
func TestNodesAdvertiseTheAddressThatReachesTheOthers(t *testing.T) {
	t.Parallel()
	v := newVillage(t, 4, "10.0.2.15/24", "192.168.56.%d/24")
	w := v.start("192.168.56.1:7827")
	awaitAddresses(t, w, "192.168.56.%d:7827", 1)
	w.Await("all know all", heal, func() error { return w.Complete(4) })
}

func TestAllNodesGetOtherAddresses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ network, at string }{
		"IPv4": {"10.78.0.%d/24", "10.78.0.%d:7827"},
		"IPv6": {"fd78::%d/64", "[fd78::%d]:7827"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const nodes = 7 // with six nodes, all nodes would be connected to each other
			v := newVillage(t, nodes, c.network)
			w := v.start(fmt.Sprintf(c.at, 1), fmt.Sprintf(c.at, 2), fmt.Sprintf(c.at, 101), fmt.Sprintf(c.at, 102))
			awaitAddresses(t, w, c.at, 1)
			for i := range nodes {
				v.run(i+1, "ip", "addr", "del", fmt.Sprintf(c.network, i+1), "dev", "eth0")
				v.run(i+1, "ip", "addr", "add", fmt.Sprintf(c.network, i+101), "dev", "eth0")
			}
			awaitAddresses(t, w, c.at, 101)
			w.Await("all know all", heal, func() error { return w.Complete(nodes) })
			wantReplies(t, w, w.Nodes(), nodes, budget)
		})
	}
}

func TestAMemberBehindAFirewallIsNamedOnBothSides(t *testing.T) {
	t.Parallel()
	v := newVillage(t, 3, "10.79.0.%d/24")
	v.run(3, "nft", "add table inet f; add chain inet f in { type filter hook input priority 0; }; add rule inet f in tcp dport 7827 drop")
	w := v.start("10.79.0.1:7827")
	w.Await("all know all", heal, func() error { return w.Complete(3) })
	for _, c := range []struct {
		nodes []int // at least one of them must find the problem; a node with an incoming connection from node-3 does not connect to it
		want  string
	}{{[]int{1, 2}, "this node cannot connect to node-3 at 10.79.0.3:7827"}, {[]int{3}, "cannot connect to this node at 10.79.0.3:7827"}} {
		w.Await("check finds: "+c.want, heal, func() (err error) {
			for _, b := range c.nodes {
				said, code := w.Run("check", "--socket", w.Node(b).Socket())
				if code == 6 && strings.Contains(said, c.want) {
					return nil
				}
				err = errors.Join(err, fmt.Errorf("exit code %d: %s", code, said))
			}
			return err
		})
	}
	v.run(3, "nft", "delete table inet f")
	w.Await("check finds nothing any more", heal, func() error {
		for _, b := range w.Nodes() {
			if said, _ := w.Run("check", "--socket", b.Socket()); strings.Contains(said, "cannot connect to") {
				return fmt.Errorf("%s: %s", b.Name, said)
			}
		}
		return nil
	})
}
