package directory

import (
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// conn is a simulated connection. Each end has its own ID for it.
type conn struct {
	kind  protocol.LinkKind
	ends  [2]*node
	ids   [2]protocol.LinkID
	open  [2]bool      // for each end
	after [2]time.Time // when the last message from each end arrives
}

// list returns the connections of a node in the order of their IDs.
func (n *node) list() []*conn {
	var ids []protocol.LinkID
	for id := range n.conns {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	var list []*conn
	for _, id := range ids {
		list = append(list, n.conns[id])
	}
	return list
}

func (conn *conn) side(n *node) int {
	if conn.ends[0] == n {
		return 0
	}
	return 1
}

func (conn *conn) far(n *node) *node { return conn.ends[1-conn.side(n)] }

// deliver calls do after the latency of the connection, in order, unless the message is lost.
func (c *cluster) deliver(conn *conn, from *node, do func()) {
	s := conn.side(from)
	at := c.now.Add(c.latency())
	if at.Before(conn.after[s]) {
		at = conn.after[s]
	}
	conn.after[s] = at
	if c.drop(conn.ends[0], conn.ends[1]) {
		return
	}
	c.queue.Add(at, func() {
		far := conn.ends[1-s]
		if !conn.open[1-s] || c.drop(conn.ends[0], conn.ends[1]) {
			return
		}
		if far.state == stopped {
			far.waiting = append(far.waiting, func() {
				if conn.open[1-s] {
					do()
				}
			})
			return
		}
		do()
	})
}

func (c *cluster) send(conn *conn, from *node, msg protocol.Message) {
	c.sent[fmt.Sprintf("%T", msg)]++
	if c.watch != nil {
		c.watch(msg)
	}
	far := conn.far(from)
	id := conn.ids[conn.side(far)]
	c.deliver(conn, from, func() {
		c.step(far, func(out *protocol.Out) {
			far.d.Heard(c.now, from.id)
			far.d.Receive(c.now, id, from.id, msg, out)
		})
	})
}

// flood sends a broadcast over all links.
func (c *cluster) flood(n *node, except *conn, id [2]uint64, origin peer.ID, records []protocol.Record) {
	if n.seen[id] {
		return
	}
	n.seen[id] = true
	if n.id != origin {
		c.step(n, func(out *protocol.Out) { n.d.Delivered(c.now, origin, protocol.DirectoryBody{Records: records}, out) })
	}
	for _, conn := range n.list() {
		if conn != except && conn.kind == protocol.LinkOverlay {
			far := conn.far(n)
			c.deliver(conn, n, func() { c.flood(far, conn, id, origin, records) })
			c.sent["broadcast"]++
		}
	}
}

// connect opens a connection. Both ends know it at once.
func (c *cluster) connect(kind protocol.LinkKind, a, b *node) *conn {
	conn := &conn{kind: kind, ends: [2]*node{a, b}, open: [2]bool{true, true}}
	for i, n := range conn.ends {
		n.links++
		conn.ids[i] = n.links
		n.conns[n.links] = conn
	}
	c.conns = append(c.conns, conn)
	return conn
}

func (c *cluster) dial(n *node, o protocol.Dial) {
	c.sent["dial"]++
	var to *node
	for _, m := range c.nodes {
		if m.state != dead && len(o.Addrs) > 0 && m.id.Short()+":1" == o.Addrs[0] {
			to = m
		}
	}
	fail := func(after time.Duration, why protocol.DialWhy) {
		c.queue.Add(c.now.Add(after), func() {
			c.step(n, func(out *protocol.Out) { n.d.DialFailed(c.now, protocol.DialFailed{Tag: o.Tag, Why: why}, out) })
		})
	}
	switch {
	case len(o.Addrs) == 0:
		fail(0, protocol.DialNoAddress)
	case to == nil || c.reset(n, to):
		fail(2*c.latency(), protocol.DialRefused)
	case to.state == stopped || c.drop(n, to):
		fail(o.Timeout, protocol.DialTimeout)
	default:
		c.queue.Add(c.now.Add(4*c.latency()), func() { // the handshakes of TCP and TLS
			if to.state != running || n.state == dead || c.drop(n, to) {
				fail(o.Timeout, protocol.DialTimeout)
				return
			}
			conn := c.connect(o.Kind, n, to)
			c.step(n, func(out *protocol.Out) {
				n.d.LinkUp(c.now, protocol.LinkUp{Link: conn.ids[0], Peer: to.d.Self().Info(), Kind: o.Kind, Dialed: true, Tag: o.Tag}, out)
			})
		})
	}
}

// ended reports the end of a connection to one of its ends.
func (c *cluster) ended(conn *conn, s int, why protocol.DownWhy) {
	n := conn.ends[s]
	if !conn.open[s] {
		return
	}
	conn.open[s] = false
	delete(n.conns, conn.ids[s])
	c.step(n, func(out *protocol.Out) {
		if conn.kind == protocol.LinkOverlay {
			n.d.NeighborDown(c.now, conn.ids[s], conn.ends[1-s].id, why, out)
		} else if s == 0 {
			n.d.LinkDown(c.now, protocol.LinkDown{Link: conn.ids[s], Why: why}, out)
		}
	})
}

func (c *cluster) hangup(conn *conn, n *node) {
	s := conn.side(n)
	c.deliver(conn, n, func() { c.ended(conn, 1-s, protocol.DownClosed) })
	c.queue.Add(c.now, func() { c.ended(conn, s, protocol.DownHungUp) })
}

// openLinks opens missing links every 500 ms, as package hyparview would.
func (c *cluster) openLinks() {
	for _, e := range c.edges {
		c.link(c.nodes[e[0]], c.nodes[e[1]])
	}
	for _, n := range c.nodes {
		for tries := 0; tries < 50 && len(n.d.links) < c.floor; tries++ {
			c.link(n, c.nodes[c.rng.IntN(len(c.nodes))])
		}
	}
	c.queue.Add(c.now.Add(500*time.Millisecond), c.openLinks)
}

// link makes two nodes peers, if that is possible and they are not peers already.
func (c *cluster) link(a, b *node) {
	if a == b || a.state != running || b.state != running || c.drop(a, b) || c.reset(a, b) || a.d.leaving || b.d.leaving {
		return
	}
	if slices.ContainsFunc(a.list(), func(conn *conn) bool { return conn.kind == protocol.LinkOverlay && conn.far(a) == b }) {
		return
	}
	conn := c.connect(protocol.LinkOverlay, a, b)
	c.step(a, func(out *protocol.Out) {
		a.d.NeighborUp(c.now, conn.ids[0], b.d.Self().Info(), out)
		a.d.Reached(conn.ids[0], b.id.Short()+":1")
	})
	c.step(b, func(out *protocol.Out) { b.d.NeighborUp(c.now, conn.ids[1], a.d.Self().Info(), out) })
}
