package hyparview

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func (c *cluster) dial(from *node, d protocol.Dial) {
	fail := func(after time.Duration, why protocol.DialWhy, id peer.ID) {
		c.in(after, func() {
			from.step(func(out *protocol.Out) {
				from.DialFailed(c.now, protocol.DialFailed{Tag: d.Tag, Why: why, Addr: d.Addrs[0], Peer: id}, out)
			})
		})
	}
	to := c.byAddr[d.Addrs[0]]
	switch {
	case to == nil:
		fail(d.Timeout, protocol.DialTimeout, peer.ID{})
	case to == from:
		fail(c.latency(), protocol.DialSelf, peer.ID{})
	case to.dead:
		fail(2*c.latency(), protocol.DialRefused, peer.ID{})
	case !d.Expect.IsZero() && d.Expect != to.info.ID:
		fail(2*c.latency(), protocol.DialOtherNode, to.info.ID)
	default:
		a, b := c.connect(from, to)
		c.linkUp(a, 2*c.latency(), protocol.LinkUp{Peer: to.info, Kind: d.Kind, Dialed: true, Tag: d.Tag, Addr: d.Addrs[0]})
		c.linkUp(b, 2*c.latency(), protocol.LinkUp{Peer: from.info, Kind: d.Kind, Addr: from.info.Addrs[0]})
	}
}

func (c *cluster) connect(a, b *node) (*end, *end) {
	x := &end{id: c.linkID + 1, node: a}
	y := &end{id: c.linkID + 2, node: b, other: x}
	x.other = y
	c.linkID += 2
	c.ends[x.id], c.ends[y.id] = x, y
	return x, y
}

func (c *cluster) linkUp(e *end, after time.Duration, up protocol.LinkUp) {
	up.Link = e.id
	e.last = c.now.Add(after)
	c.in(after, func() {
		e.up = true
		e.node.step(func(out *protocol.Out) { e.node.LinkUp(c.now, up, out) })
	})
}

// arrival returns the time until a message that is sent now arrives at this end, after all earlier ones.
func (c *cluster) arrival(e *end) time.Duration {
	at := c.now.Add(c.latency())
	if at.Before(e.last) {
		at = e.last
	}
	e.last = at
	return at.Sub(c.now)
}

func (c *cluster) send(e *end, msg protocol.Message) {
	if !e.up || e.hungUp || e.lost {
		return
	}
	c.messages++
	to := e.other
	c.in(c.arrival(to), func() {
		if to.up && !to.lost {
			to.node.step(func(out *protocol.Out) {
				l := to.node.find(to.id)
				idle := l != nil && l.state == stateIdle
				to.node.Receive(c.now, to.id, e.node.info.ID, msg, out)
				if idle && isRequest(msg) && responses(out, to.id) != 1 {
					c.t.Fatalf("node %d sent %d responses to %T", to.node.i, responses(out, to.id), msg)
				}
			})
		}
	})
}

func isRequest(msg protocol.Message) bool {
	switch msg.(type) {
	case protocol.Join, protocol.Neighbor:
		return true
	}
	return false
}

// responses returns the number of responses to a request on a link.
func responses(out *protocol.Out, id protocol.LinkID) int {
	n := 0
	for _, o := range out.List {
		if s, ok := o.(protocol.Send); ok && s.Link == id {
			switch s.Msg.(type) {
			case protocol.Accept, protocol.Refuse:
				n++
			}
		}
	}
	return n
}

func (c *cluster) sendTo(from *node, o protocol.SendTo) {
	to := c.byAddr[o.Peer.Addrs[0]]
	c.in(2*c.latency(), func() {
		if to == nil || to.dead || to.info.ID != o.Peer.ID {
			from.step(func(out *protocol.Out) { from.SendFailed(c.now, o.Peer.ID, o.Msg, out) })
			return
		}
		c.messages++
		to.step(func(out *protocol.Out) { to.Receive(c.now, 0, from.info.ID, o.Msg, out) })
	})
}

func (c *cluster) hangup(e *end, flush bool) {
	if e.hungUp || !e.up {
		return
	}
	e.hungUp = true
	if !flush && c.rng.IntN(2) == 0 {
		e.other.lost = true // a reset discards data that was sent before
	}
	c.linkDown(e, c.upTo(time.Millisecond), protocol.DownHungUp)
	c.linkDown(e.other, c.arrival(e.other), protocol.DownClosed)
}

// breakConn breaks a connection. All data on the way is lost. Both ends notice it at random times.
func (c *cluster) breakConn(e *end, limit time.Duration) {
	e.lost, e.other.lost = true, true
	c.linkDown(e, c.upTo(limit), protocol.DownReset)
	c.linkDown(e.other, c.upTo(limit), protocol.DownReset)
}

func (c *cluster) linkDown(e *end, after time.Duration, why protocol.DownWhy) {
	if at := c.now.Add(after); at.Before(e.last) && !e.up {
		after = e.last.Sub(c.now) // after LinkUp
	}
	c.in(after, func() {
		if !e.up {
			return
		}
		e.up = false
		delete(c.ends, e.id)
		e.node.step(func(out *protocol.Out) { e.node.LinkDown(c.now, protocol.LinkDown{Link: e.id, Why: why}, out) })
	})
}

func (c *cluster) upTo(d time.Duration) time.Duration {
	return time.Duration(c.rng.Int64N(int64(d))) + 1
}

// crash ends a node. Its connections break.
func (c *cluster) crash(n *node) {
	n.dead = true
	for _, e := range c.endsOf(n) {
		c.breakConn(e, 50*time.Millisecond)
	}
}

func (c *cluster) endsOf(n *node) []*end {
	var ends []*end
	for id := protocol.LinkID(1); id <= c.linkID; id++ {
		if e := c.ends[id]; e != nil && e.node == n {
			ends = append(ends, e)
		}
	}
	return ends
}

// breakLink breaks the active link between two nodes.
func (c *cluster) breakLink(a, b *node, limit time.Duration) {
	id, ok := a.Link(b.info.ID)
	if !ok {
		c.t.Fatalf("nodes %d and %d have no link", a.i, b.i)
	}
	c.breakConn(c.ends[id], limit)
}
