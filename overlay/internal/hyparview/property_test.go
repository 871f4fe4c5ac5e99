package hyparview

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Random events happen to a few nodes. The invariants H1 to H8 hold after each step. After the last event the
// living nodes become a healthy cluster (H9, H10, H11).
func TestTheClusterIsHealthyAfterRandomEvents(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := newCluster(t, rapid.Uint64Range(0, 1<<20).Draw(rt, "seed"))
		slow := time.Duration(rapid.SampledFrom([]int{1, 30, 300}).Draw(rt, "slow"))
		c.latency = func() time.Duration { return 200*time.Microsecond + c.upTo(slow*time.Millisecond) }
		c.cfg.Active = rapid.IntRange(2, 5).Draw(rt, "active")
		c.cfg.Floor = c.cfg.Active - 1
		c.startMany(rapid.IntRange(2, 8).Draw(rt, "nodes"))
		for _, n := range c.nodes {
			n.contacts(c.nodes...)
		}
		steps := rapid.SliceOfN(rapid.IntRange(0, 99), 0, 60).Draw(rt, "steps")
		for _, s := range steps {
			c.randomEvent(s)
		}
		c.latency = func() time.Duration { return time.Millisecond + c.upTo(time.Millisecond) }
		for _, n := range c.living() {
			n.contacts(c.living()...)
			c.learnAll(n)
		}
		// Cool-downs and bridges take up to a minute.
		c.runUntil("the cluster is healthy", 4*time.Minute, c.recovered)
	})
}

// randomEvent runs one of several events, for a number below 100.
func (c *cluster) randomEvent(s int) {
	living := c.living()
	a := living[c.rng.IntN(len(living))]
	b := living[c.rng.IntN(len(living))]
	switch {
	case s < 40:
		c.run(c.upTo(time.Duration(s*s+1) * time.Millisecond))
	case s < 70:
		if ends := c.endsOf(a); len(ends) > 0 {
			c.breakConn(ends[c.rng.IntN(len(ends))], time.Second)
		}
	case s < 75:
		if len(living) > 2 {
			c.crash(a)
		}
	case s < 80:
		if len(c.nodes) < 12 {
			c.start().contacts(a, b)
		}
	case s < 85:
		if a != b {
			a.step(func(out *protocol.Out) { a.Bridge(c.now, b.info, out) })
		}
	case s < 88:
		if a != b {
			a.step(func(out *protocol.Out) { a.Swap(c.now, b.info, out) })
		}
	case s < 91:
		a.step(func(out *protocol.Out) { a.Forget(c.now, b.info.ID, b.info.Incarnation, out) })
	case s < 93:
		if len(living) > 2 {
			a.step(func(out *protocol.Out) { a.Leave(c.now, out) })
			c.run(5 * time.Second)
			c.crash(a)
		}
	case s < 96:
		c.restart(a)
	case s < 98:
		a.step(func(out *protocol.Out) { a.Wake(c.now, out) }) // before the deadline
	default:
		if ends := c.endsOf(a); len(ends) > 0 { // the directory closes a silent link
			c.hangup(ends[c.rng.IntN(len(ends))], false)
		}
	}
}

// restart replaces a node by a new process with the same name and address.
func (c *cluster) restart(old *node) {
	c.crash(old)
	n := c.start()
	delete(c.byAddr, n.info.Addrs[0])
	n.info.Addrs, n.info.Name, n.info.Incarnation = old.info.Addrs, old.info.Name, old.info.Incarnation+1
	c.byAddr[n.info.Addrs[0]] = n
	n.SetSelf(n.info)
	n.contacts(c.living()...)
}

func (c *cluster) learnAll(n *node) {
	var all []protocol.PeerInfo
	for _, m := range c.living() {
		all = append(all, m.info)
	}
	n.step(func(out *protocol.Out) { n.Learn(c.now, entries(all), out) })
}

// recovered is healthy for small views. Nodes with fewer than four links can form several parts, which package core
// connects.
func (c *cluster) recovered() bool {
	if c.cfg.Active < 4 {
		return c.symmetric() && c.smallest() >= min(1, len(c.living())-1)
	}
	return c.healthy()
}

// A hostile peer sends any messages in any order.
func TestNoMessageBreaksTheInvariants(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newSingle(t)
		info := rapid.Custom(func(rt *rapid.T) protocol.PeerInfo {
			p := infoOf(rapid.ByteRange(0, 12).Draw(rt, "id"))
			p.ID[0] += 94 // includes the ID of the tested node
			p.Incarnation = rapid.Uint64Range(0, 3).Draw(rt, "incarnation")
			p.Name = fmt.Sprint("p", rapid.IntRange(96, 102).Draw(rt, "name"))
			if rapid.IntRange(0, 9).Draw(rt, "addr") == 0 {
				p.Addrs = nil
			}
			return p
		})
		infos := rapid.SliceOfN(info, 0, 40)
		open := map[protocol.LinkID]protocol.PeerInfo{}
		var ids []protocol.LinkID
		dials := []protocol.Dial{}
		note := func(list []protocol.Output) { dials = append(dials, outputs[protocol.Dial](list)...) }
		anyLink := func() protocol.LinkID {
			if len(ids) == 0 {
				return 0
			}
			return ids[rapid.IntRange(max(0, len(ids)-8), len(ids)-1).Draw(rt, "link")]
		}
		for range rapid.IntRange(1, 80).Draw(rt, "n") {
			id := anyLink()
			from := open[id]
			var msg protocol.Message
			switch rapid.IntRange(0, 12).Draw(rt, "what") {
			case 0, 1:
				p := info.Draw(rt, "comes")
				if p.ID == s.self.ID || p.ID.IsZero() {
					continue // the handshake rejects it
				}
				id := s.connectFrom(p)
				open[id], ids = p, append(ids, id)
				note(s.receive(id, p, protocol.Neighbor{Self: p, High: rapid.Bool().Draw(rt, "high"), Bridge: rapid.Bool().Draw(rt, "bridge")}))
				continue
			case 2, 3:
				if len(dials) == 0 {
					continue
				}
				d := dials[0]
				dials = dials[1:]
				p := info.Draw(rt, "who")
				if p.ID == s.self.ID || (!d.Expect.IsZero() && p.ID != d.Expect) {
					note(s.step(func(out *protocol.Out) {
						s.DialFailed(s.now, protocol.DialFailed{Tag: d.Tag, Why: protocol.DialOtherNode, Peer: p.ID}, out)
					}))
					continue
				}
				id, out := s.acceptDial(d, p)
				open[id], ids = p, append(ids, id)
				note(out)
				if rapid.Bool().Draw(rt, "yes") {
					note(s.receive(id, p, protocol.Accept{Self: p}))
				}
				continue
			case 4:
				note(s.wait(time.Duration(rapid.IntRange(0, 20_000).Draw(rt, "wait")) * time.Millisecond))
				continue
			case 5:
				note(s.endLink(id, protocol.DownReset))
				continue
			case 6:
				note(s.learn(infos.Draw(rt, "learn")...))
				continue
			case 7:
				msg = protocol.Join{Self: info.Draw(rt, "self")}
			case 8:
				msg = protocol.ForwardJoin{Joiner: info.Draw(rt, "joiner"), TTL: rapid.Byte().Draw(rt, "ttl")}
			case 9:
				msg = protocol.Accept{Self: info.Draw(rt, "self")}
			case 10:
				msg = protocol.Refuse{Why: protocol.RefuseWhy(rapid.Byte().Draw(rt, "why")), Peers: infos.Draw(rt, "peers")}
			case 11:
				msg = protocol.Bye{Why: protocol.ByeWhy(rapid.Byte().Draw(rt, "why")), Peers: infos.Draw(rt, "peers")}
			case 12:
				msg = protocol.Shuffle{Origin: info.Draw(rt, "origin"), TTL: rapid.Byte().Draw(rt, "ttl"), Peers: infos.Draw(rt, "peers")}
			}
			note(s.receive(id, from, msg))
		}
	})
}

// Two nodes dial each other with different delays between the two dials.
func TestSimultaneousDialsEndWithOneLink(t *testing.T) {
	for seed := range quick.Seeds(300) {
		c := newCluster(t, seed)
		c.cfg.StartJitter = time.Millisecond
		low, high := c.startAs(peer.ID{1}), c.startAs(peer.ID{2})
		low.contacts(high)
		c.run(time.Duration(seed) * 20 * time.Microsecond)
		high.contacts(low)
		c.runUntil("the nodes have one link", 3*time.Second, func() bool { return c.smallest() == 1 && c.symmetric() })
		c.run(10 * time.Second)
		if !c.symmetric() || len(low.downs)+len(high.downs) > 0 || len(c.ends) != 2 {
			t.Fatalf("seed %d: the link did not stay open: ends reported for %v and %v, %d ends of connections", seed, low.downs, high.downs, len(c.ends))
		}
	}
}

// A connection breaks at any time during a request.
func TestAfterABrokenRequestBothNodesAgree(t *testing.T) {
	for seed := range quick.Seeds(300) {
		c := newCluster(t, seed)
		c.cfg.StartJitter = time.Millisecond
		a, b := c.start(), c.start()
		a.contacts(b)
		b.contacts(a)
		c.run(time.Duration(seed) * 40 * time.Microsecond)
		for _, e := range c.endsOf(a) {
			c.breakConn(e, 500*time.Millisecond)
		}
		c.run(600 * time.Millisecond)
		c.runUntil("both nodes agree about the link", 100*time.Millisecond, c.symmetric)
		c.runUntil("the nodes have a link again", 30*time.Second, func() bool { return c.smallest() == 1 && c.symmetric() })
	}
}
