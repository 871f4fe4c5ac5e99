package sim

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Distances has the round trips between the zones a, b and c. They add to Config.Latency.
type Distances struct{ AB, AC, BC time.Duration }

var (
	// Zones are the availability zones of one region.
	Zones = Distances{AB: time.Millisecond, AC: 1500 * time.Microsecond, BC: 2 * time.Millisecond}
	// Regions are two regions on one continent, and a third across an ocean.
	Regions = Distances{AB: 30 * time.Millisecond, AC: 130 * time.Millisecond, BC: 150 * time.Millisecond}
)

// oneWay returns the time that a message needs for the distance between two hosts.
func (d Distances) oneWay(from, to *Host) time.Duration {
	roundTrips := [3][3]time.Duration{{0, d.AB, d.AC}, {d.AB, 0, d.BC}, {d.AC, d.BC, 0}}
	return roundTrips[from.index%3][to.index%3] / 2
}

// longest returns the largest result of oneWay.
func (d Distances) longest() time.Duration { return max(d.AB, d.AC, d.BC) / 2 }

// FarthestPath returns the longest time that a message of a node needs to another host, if it is sent directly.
func (w *World) FarthestPath(from *Node) (longest time.Duration) {
	for _, to := range w.hosts {
		longest = max(longest, w.cfg.Distances.oneWay(from.host, to))
	}
	return longest + w.cfg.Latency + w.cfg.Jitter
}

// SeparateZones stops all data between the zones a and c. Both still reach b.
func (w *World) SeparateZones() {
	w.Log("the zones a and c reach only b")
	for _, a := range w.hosts {
		for _, c := range w.hosts {
			if a.zone == "a" && c.zone == "c" {
				w.cut(a, c)
				w.cut(c, a)
			}
		}
	}
}

// Firewall stops all data between a node and the hosts of all others, except those of its present peers.
func (w *World) Firewall(n *Node) {
	w.Log("%s reaches only its peers", n)
	for _, h := range w.hosts {
		isPeer := h.node != nil && slices.Contains(n.core.Active(), h.node.ID)
		if h != n.host && !isPeer {
			w.cut(n.host, h)
			w.cut(h, n.host)
		}
	}
}

// copyAt is the first copy of a broadcast at a node.
type copyAt struct {
	id   protocol.MsgID
	node *Node
}

// countHop is called when a message arrives. The nodes do not know its hops, since a far link counts as several.
func (w *World) countHop(from, to *Node, msg protocol.Message) {
	m, isBroadcast := msg.(protocol.Gossip)
	if !isBroadcast || m.ID.Stream == protocol.DirStream {
		return
	}
	if at := (copyAt{m.ID, to}); w.hops[at] == 0 {
		w.hops[at] = w.hops[copyAt{m.ID, from}] + 1
	}
}
