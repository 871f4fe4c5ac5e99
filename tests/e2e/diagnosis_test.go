package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// options describes one node on each host. sources returns the discovery sources of a node.
func (v *village) options(sources func(name string) string) localcluster.Options {
	return localcluster.Options{
		Nodes: len(v.hosts), NoApps: true,
		Wrap:   func(name string) []string { return v.hosts[number(v.t, name)-1].Enter() },
		Change: func(name string, s *localcluster.Settings) { s.Listen, s.Sources = ":7827", sources(name) },
	}
}

func TestCheckNamesTheMTUIfLargePacketsVanish(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]int{"to the contact": 1, "from the contact": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newVillage(t, 2, "10.80.0.%d/24")
			for i := range 2 {
				v.run(i+1, "ip", "link", "set", "eth0", "gso_max_segs", "1")
			}
			v.run(node, "nft", "add table inet f; add chain inet f in { type filter hook input priority 0; }; "+
				"add rule inet f in meta length > 1450 drop")
			w := clustertest.New(t, v.options(func(string) string { return "[{kind: static, contacts: ['10.80.0.1:7827']}]" }))
			if err := w.Start(w.WaitContext(heal)); err != nil {
				t.Fatal(err)
			}
			w.Await("check names the MTU", heal, func() error {
				said, _ := w.Run("check", "--socket", w.Node(2).Socket())
				if !strings.Contains(said, "points to a wrong MTU") {
					return fmt.Errorf("it says: %s", said)
				}
				return nil
			})
		})
	}
}

// In Docker Swarm, the default route leads to a bridge that has no other node.
func TestGossipAdvertisesTheAddressThatReachesItsSeed(t *testing.T) {
	t.Parallel()
	for name, seedJoins := range map[string]string{"seed lists itself": "'10.81.0.1:7946'", "seed lists nothing": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newVillage(t, 3, "10.81.0.%d/24")
			for i := 1; i <= 3; i++ {
				v.run(i, "sh", "-ec", fmt.Sprintf(`ip link add eth1 type veth peer name end
					ip link set eth1 up; ip link set end up
					ip addr add 172.18.0.1%d/16 dev eth1; ip route add default via 172.18.0.1`, i))
			}
			w := clustertest.Start(t, v.options(func(name string) string {
				if name == "node-1" {
					return "[{kind: gossip, join: [" + seedJoins + "]}]"
				}
				return "[{kind: gossip, join: ['10.81.0.1:7946']}]"
			}))
			awaitAddresses(t, w, "10.81.0.%d:7827", 1)
		})
	}
}
