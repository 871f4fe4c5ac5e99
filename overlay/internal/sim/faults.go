package sim

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// network has the current faults of the network.
type network struct {
	cuts                     map[[2]int]int // the number of faults that cut the direction from one host to another
	refusedDials, tls, local float64        // probabilities that a dial fails without a visible reason
	slowLinks                float64        // the probability that a new link is slow
	slowBy                   time.Duration  // the maximum additional latency of slow links
}

// isCut reports whether the data of one host does not arrive at another.
func (w *World) isCut(from, to *Host) bool {
	return len(w.net.cuts) > 0 && w.net.cuts[[2]int{from.index, to.index}] > 0
}

// latency returns the time that a message needs from one host to another.
func (w *World) latency(from, to *Host) time.Duration {
	return w.cfg.Latency + w.between(0, w.cfg.Jitter) + w.cfg.Distances.oneWay(from, to) + from.lag + to.lag
}

// randomLag returns the additional latency of a new link.
func (w *World) randomLag(a, b *Node) time.Duration {
	if w.net.slowLinks == 0 || !w.chance(w.net.slowLinks) {
		return 0
	}
	w.Report.Faults["slow link"]++
	w.Log("the link between %s and %s is slow", a, b)
	return w.between(w.net.slowBy/10, w.net.slowBy)
}

// handshakeTime returns the time that a process needs for a handshake.
func (w *World) handshakeTime(n *Node) time.Duration {
	if n.cpu != nil && len(n.inbox) > 0 { // each of its two steps waits as long as inputs do
		return 2 * (n.freeAt - n.inbox[0].since)
	}
	return 3*n.perStep + max(0, n.freeAt-w.now)
}

// dialFault returns the reason if a dial fails without a visible reason, or 0.
func (w *World) dialFault(from *Node, to *Host) protocol.DialWhy {
	f := &w.net
	if f.refusedDials+f.tls+f.local == 0 || to == nil {
		return 0
	}
	switch p := w.rng.Float64(); {
	case p < f.refusedDials:
		w.Report.Faults["dial refused"]++
		w.Log("a dial from %s to %s is refused", from, to.name)
		return protocol.DialRefused
	case p < f.refusedDials+f.tls:
		w.Report.Faults["handshake failed"]++
		return protocol.DialTLS
	case p < f.refusedDials+f.tls+f.local:
		w.Report.Faults["no descriptors"]++
		return protocol.DialLocal
	}
	return 0
}

// FailDials sets the probabilities that a dial is refused, fails in the handshake, or fails because of a local problem.
func (w *World) FailDials(refused, tls, local float64) {
	w.net.refusedDials, w.net.tls, w.net.local = refused, tls, local
}

// SlowLinks gives new links an additional latency of up to the given time, with a probability.
func (w *World) SlowLinks(probability float64, by time.Duration) {
	w.net.slowLinks, w.net.slowBy = probability, by
}

// Cut stops all data between the hosts of two nodes. Their connections stay open until they time out.
func (w *World) Cut(a, b *Node) {
	w.cut(a.host, b.host)
	w.cut(b.host, a.host)
}

// CutOneWay stops all data from the host of one node to that of another. The data of the other direction arrives, but its
// sender receives no acknowledgments.
func (w *World) CutOneWay(from, to *Node) { w.cut(from.host, to.host) }

// Mend ends a Cut.
func (w *World) Mend(a, b *Node) {
	w.mend(a.host, b.host)
	w.mend(b.host, a.host)
}

// MendOneWay ends a CutOneWay.
func (w *World) MendOneWay(from, to *Node) { w.mend(from.host, to.host) }

func (w *World) cut(from, to *Host) {
	if w.net.cuts == nil {
		w.net.cuts = map[[2]int]int{}
	}
	w.net.cuts[[2]int{from.index, to.index}]++
	for _, c := range w.connsBetween(from, to) {
		for side := range c.ends {
			if c.ends[side].state == endOpen && w.chance(0.2) { // some data in transit is not acknowledged
				w.awaitAck(c, side)
			}
		}
	}
}

func (w *World) mend(from, to *Host) {
	key := [2]int{from.index, to.index}
	if w.net.cuts[key]--; w.net.cuts[key] > 0 {
		return
	}
	delete(w.net.cuts, key)
	for _, c := range w.connsBetween(from, to) {
		w.release(c, w.between(0, 400*time.Millisecond)) // TCP sends again after a while
	}
}

// connsBetween returns the connections between two hosts that are not broken.
func (w *World) connsBetween(a, b *Host) []*conn {
	var found []*conn
	for _, c := range w.conns {
		x, y := c.ends[0].host(), c.ends[1].host()
		if !c.broken && (x == a && y == b || x == b && y == a) {
			found = append(found, c)
		}
	}
	return found
}

// Partition cuts the given nodes off from all others.
func (w *World) Partition(nodes []*Node) { w.acrossPartition(nodes, w.cut, w.cut) }

// Heal ends a Partition.
func (w *World) Heal(nodes []*Node) { w.acrossPartition(nodes, w.mend, w.mend) }

// CutReceiving stops all data to a node. It returns a function that ends this.
func (w *World) CutReceiving(n *Node) (mend func()) {
	nothing := func(_, _ *Host) {}
	w.acrossPartition([]*Node{n}, nothing, w.cut)
	return func() { w.acrossPartition([]*Node{n}, nothing, w.mend) }
}

// CutSending stops all data from a node. It returns a function that ends this.
func (w *World) CutSending(n *Node) (mend func()) {
	nothing := func(_, _ *Host) {}
	w.acrossPartition([]*Node{n}, w.cut, nothing)
	return func() { w.acrossPartition([]*Node{n}, w.mend, nothing) }
}

// acrossPartition calls outwards and inwards for each pair of a host of the given nodes and another host.
func (w *World) acrossPartition(nodes []*Node, outwards, inwards func(from, to *Host)) {
	isInside := make([]bool, len(w.hosts))
	for _, n := range nodes {
		isInside[n.host.index] = true
	}
	for _, n := range nodes {
		for _, h := range w.hosts {
			if !isInside[h.index] {
				outwards(n.host, h)
				inwards(h, n.host)
			}
		}
	}
}

// Break resets all connections between two nodes. Data in transit is lost. The nodes notice this at different times.
func (w *World) Break(a, b *Node) {
	for _, c := range w.connsBetween(a.host, b.host) {
		c.broken = true
		for side := range c.ends {
			late := w.between(0, 2*w.cfg.Latency)
			if w.chance(0.3) {
				late = w.between(0, 4*time.Second)
			}
			w.After(late, func() { w.close(c, side, protocol.DownReset) })
		}
	}
}

// Refuse resets all connections of a node, whose port then refuses new ones for a time, as when its proxy restarts.
func (w *World) Refuse(n *Node, d time.Duration) {
	n.host.refusesUntil = w.now + d
	for _, h := range w.hosts {
		for _, c := range w.connsBetween(n.host, h) {
			c.broken = true
			for side := range c.ends {
				w.After(w.latency(n.host, h), func() { w.close(c, side, protocol.DownReset) })
			}
		}
	}
}

// Stall delays all data between two nodes by up to the given time. Nothing is lost.
func (w *World) Stall(a, b *Node, d time.Duration) {
	for _, c := range w.connsBetween(a.host, b.host) {
		c.stalledUntil = max(c.stalledUntil, w.now+d)
		w.at(c.stalledUntil, func() { w.release(c, 0) })
	}
}

// Lag adds latency to all data from and to the host of a node.
func (w *World) Lag(n *Node, d time.Duration) { w.setLag(n.host, d) }

// setLag remembers the previous latency, which messages on their way still have.
func (w *World) setLag(h *Host, d time.Duration) {
	if d != h.lag {
		h.lastLag, h.lagEnd, h.lag = h.lag, w.now, d
	}
}

// Throttle limits the bytes per second in each direction of a node's host; 0: no limit.
func (w *World) Throttle(n *Node, rate int) { n.host.rate = rate }

// EndFaults ends all faults of the network, the hosts and the applications. Processes that have ended do not return.
func (w *World) EndFaults() {
	w.net = network{}
	for _, c := range w.conns {
		w.release(c, w.between(0, 400*time.Millisecond))
	}
	w.SetBehavior(Behavior{Large: w.apps.behavior.Large})
	for _, h := range w.hosts {
		w.setLag(h, 0)
	}
	for _, n := range w.Nodes {
		w.Slow(n, 0)
		w.Resume(n)
		if n.state == running && n.core != nil && n.core.Self().Draining {
			n.Update(protocol.UpdateSelf{})
		}
	}
}
