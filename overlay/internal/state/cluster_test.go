package state

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// fataler is the part of testing.T and rapid.T that a cluster needs.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

// cluster has nodes, and a network and a directory that the test controls. It knows the complete history of every owner, and
// checks every replica against it after each event.
type cluster struct {
	t      fataler
	cfg    Config
	rng    *rand.Rand
	now    time.Time
	nodes  []*node // including those that have crashed
	events []event
	last   protocol.LinkID
	loss   float64       // probability that a node does not receive an update
	delay  time.Duration // of a message between peers
	sent   int           // messages between peers
}

type event struct {
	at time.Time
	do func()
}

type node struct {
	*State
	id      peer.ID
	side    int
	crashed bool
	links   map[protocol.LinkID]*node
	members map[peer.ID]*protocol.Member

	incarnation uint64              // of this node
	down        uint64              // the highest incarnation that any node has declared down
	owned       map[string]string   // what the application has written
	history     map[uint64]snapshot // by version

	shown   map[peer.ID]map[string]string // what the application sees
	highest map[peer.ID]uint64            // the highest version that it has seen
	sawDown map[peer.ID]uint64            // the highest incarnation that was down here
	ignored map[string]int
}

type snapshot struct {
	incarnation uint64
	entries     map[string]string
}

func idOf(i int) peer.ID { return peer.ID{byte(i * 37), byte(i >> 8), byte(i)} }

func newCluster(t fataler, seed uint64, size int, cfg Config) *cluster {
	c := &cluster{t: t, cfg: cfg, rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_000_000, 0), delay: 2 * time.Millisecond}
	for range size {
		c.start(0)
	}
	c.relink()
	return c
}

// start adds a node. Every node knows it at once, and it knows every other node on its side.
func (c *cluster) start(side int) *node {
	n := &node{
		id: idOf(len(c.nodes) + 1), side: side, links: map[protocol.LinkID]*node{}, members: map[peer.ID]*protocol.Member{}, incarnation: 1,
		owned: map[string]string{}, history: map[uint64]snapshot{}, shown: map[peer.ID]map[string]string{}, highest: map[peer.ID]uint64{},
		sawDown: map[peer.ID]uint64{}, ignored: map[string]int{},
	}
	n.State = New(c.cfg, n.id, n.incarnation, n, c.now)
	c.nodes = append(c.nodes, n)
	for _, o := range c.living() {
		if o != n && o.side == side {
			c.hear(o, n)
			c.hear(n, o)
		}
	}
	return n
}

func (n *node) Member(id peer.ID) *protocol.Member { return n.members[id] }

func (c *cluster) living() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.crashed })
}

// relink replaces all links by a ring on each side. Messages on their way are lost.
func (c *cluster) relink() {
	for _, n := range c.living() {
		for _, id := range slices.Sorted(maps.Keys(n.links)) {
			delete(n.links, id)
			c.step(n, func(out *protocol.Out) { n.NeighborDown(c.now, id, out) })
		}
	}
	for side := range 2 {
		ring := slices.DeleteFunc(c.living(), func(n *node) bool { return n.side != side })
		for i, n := range ring {
			if o := ring[(i+1)%len(ring)]; o != n && (len(ring) > 2 || i == 0) {
				c.last++
				n.links[c.last], o.links[c.last] = o, n
				for _, end := range []*node{n, o} {
					id := c.last
					c.step(end, func(out *protocol.Out) { end.NeighborUp(id, out) })
				}
			}
		}
	}
}

func (c *cluster) after(d time.Duration, do func()) {
	c.events = append(c.events, event{c.now.Add(d), do})
}

func (c *cluster) random(from, to time.Duration) time.Duration {
	return from + time.Duration(c.rng.Int64N(int64(to-from)+1))
}

// step runs one method of a node, carries out the outputs, and checks the node.
func (c *cluster) step(n *node, do func(*protocol.Out)) {
	if n.crashed {
		return
	}
	var out protocol.Out
	do(&out)
	for _, o := range out.List {
		switch o := o.(type) {
		case protocol.Send:
			c.sent++
			c.checkSigned(n, o.Msg)
			to := n.links[o.Link]
			c.after(c.delay, func() { // the same for all messages, so they arrive in order
				if _, up := to.links[o.Link]; up {
					c.step(to, func(out *protocol.Out) { to.Receive(c.now, o.Link, n.id, o.Msg, out) })
				}
			})
		case protocol.PublishState:
			n.history[o.Update.Version] = snapshot{o.Update.Incarnation, maps.Clone(n.owned)}
			c.broadcast(n, o.Update)
		case protocol.StateChanged:
			for _, ch := range o.Changes {
				n.change(ch)
			}
		case protocol.Ignored:
			n.ignored[o.Why]++
		case protocol.SharedChanged, protocol.StateWritten:
		default:
			c.t.Fatalf("unexpected output %T", o)
		}
	}
	c.check(n)
}

// checkSigned fails if a node sends entries that do not match the signature. In production, the receiver would close the connection.
func (c *cluster) checkSigned(n *node, msg protocol.Message) {
	if m, ok := msg.(protocol.StateReplicas); ok {
		for _, r := range m.Replicas {
			if r.Base == 0 && protocol.HashEntries(r.Put) != r.Head.Entries {
				c.t.Fatalf("R1: node %s sends other entries of %s than the owner had in version %d", n.id.Short(), r.Owner.Short(), r.Head.Version)
			}
		}
	}
}

func (n *node) change(ch protocol.StateChange) {
	if n.shown[ch.Owner] == nil {
		n.shown[ch.Owner] = map[string]string{}
	}
	if ch.Deleted {
		delete(n.shown[ch.Owner], ch.Key)
	} else {
		n.shown[ch.Owner][ch.Key] = ch.Value
	}
}

// broadcast delivers an update to the nodes of the same side, in any order.
func (c *cluster) broadcast(from *node, u protocol.StateUpdate) {
	for _, n := range c.living() {
		if n != from && c.rng.Float64() >= c.loss {
			c.after(c.random(time.Millisecond, 20*time.Millisecond), func() {
				if n.side == from.side {
					c.step(n, func(out *protocol.Out) { n.Update(c.now, from.id, u, out) })
				}
			})
		}
	}
}

// hear updates the directory of a node with the current record of an owner.
func (c *cluster) hear(n, owner *node) {
	status := protocol.StatusAlive
	if owner.down >= owner.incarnation {
		status = protocol.StatusDown
	}
	c.setMember(n, owner, owner.incarnation, status)
}

func (c *cluster) setMember(n, owner *node, incarnation uint64, status protocol.Status) {
	old := n.members[owner.id]
	if n == owner || old != nil && (old.Entry.Incarnation > incarnation || old.Entry.Incarnation == incarnation && old.Status > status) {
		return
	}
	if status == protocol.StatusDown {
		n.sawDown[owner.id] = max(n.sawDown[owner.id], incarnation)
		owner.down = max(owner.down, incarnation)
	}
	n.members[owner.id] = &protocol.Member{Entry: &protocol.Entry{ID: owner.id, Incarnation: incarnation}, Status: status}
	c.step(n, func(out *protocol.Out) { n.MemberChanged(owner.id, out) })
}

// declare makes a node declare another one down, as it knows it.
func (c *cluster) declare(n, owner *node) {
	if m := n.members[owner.id]; m != nil && m.Status == protocol.StatusAlive {
		c.setMember(n, owner, m.Entry.Incarnation, protocol.StatusDown)
	}
}

// gossipMembers makes all nodes of a side agree about the members, at different times. Living nodes that were declared down return.
func (c *cluster) gossipMembers() {
	for _, owner := range c.nodes {
		c.after(c.random(0, 500*time.Millisecond), func() {
			if !owner.crashed && owner.down >= owner.incarnation {
				owner.incarnation = owner.down + 1
				owner.SetIncarnation(c.now, owner.incarnation)
			}
			for _, n := range c.living() {
				c.after(c.random(0, 100*time.Millisecond), func() {
					if n.side == owner.side {
						c.hear(n, owner)
					}
				})
			}
		})
	}
}

func (c *cluster) crash(n *node) {
	n.crashed = true
	for id, o := range n.links {
		delete(o.links, id)
		c.step(o, func(out *protocol.Out) { o.NeighborDown(c.now, id, out) })
	}
	clear(n.links)
	c.after(time.Second, func() {
		for _, o := range c.living() {
			c.declare(o, n)
		}
	})
}

// cut moves some nodes to another side. After a while both sides have each other as down.
func (c *cluster) cut(nodes ...*node) {
	for _, n := range nodes {
		n.side = 1
	}
	c.relink()
	c.after(c.random(0, 2*time.Second), func() {
		for _, n := range c.living() {
			for _, o := range c.nodes {
				if o.side != n.side {
					c.declare(n, o)
				}
			}
		}
	})
}

func (c *cluster) heal() {
	for _, n := range c.nodes {
		n.side = 0
	}
	c.relink()
	c.gossipMembers()
}

func (c *cluster) put(n *node, key, value string) string {
	refused := ""
	old, had := n.owned[key]
	n.owned[key] = value
	c.step(n, func(out *protocol.Out) { refused = n.Put(c.now, key, value, out) })
	if refused != "" {
		if delete(n.owned, key); had {
			n.owned[key] = old
		}
	}
	return refused
}

func (c *cluster) delete(n *node, key string) {
	delete(n.owned, key)
	c.step(n, func(out *protocol.Out) { n.Delete(c.now, key, out) })
}

// run lets time pass.
func (c *cluster) run(d time.Duration) {
	for end := c.now.Add(d); ; {
		next, which := end, -1
		for i, e := range c.events {
			if e.at.Before(next) {
				next, which = e.at, i
			}
		}
		var wake *node
		for _, n := range c.living() {
			if at := n.Deadline(); !at.IsZero() && at.Before(next) {
				next, wake = at, n
			}
		}
		if next.After(c.now) {
			c.now = next
		}
		switch {
		case wake != nil:
			c.step(wake, func(out *protocol.Out) { wake.Wake(c.now, out) })
		case which >= 0:
			do := c.events[which].do
			c.events = slices.Delete(c.events, which, which+1)
			do()
		default:
			return
		}
	}
}

func (c *cluster) owner(id peer.ID) *node {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.id == id })]
}

// check compares all replicas of a node with the history of their owners.
func (c *cluster) check(n *node) {
	c.t.Helper()
	sum := 0
	var digest uint64
	for id, r := range n.replicas.All() {
		entries, size := map[string]string{}, replicaBytes
		for key, e := range r.entries {
			entries[key] = e.value
			size += protocol.StateSize(key, e.value)
		}
		if sum += size; size != r.bytes {
			c.t.Fatalf("R5: node %s counts %d bytes for %s instead of %d", n.id.Short(), r.bytes, id.Short(), size)
		}
		digest += r.digest()
		if seen := n.shown[id]; r.visible && !maps.Equal(entries, seen) || !r.visible && len(seen) > 0 {
			c.t.Fatalf("node %s shows %v of %s, and has %v", n.id.Short(), seen, id.Short(), entries)
		}
		if r.Version == 0 || id == n.id {
			continue
		}
		was := c.owner(id).history[r.Version]
		if !maps.Equal(entries, was.entries) || r.Incarnation != was.incarnation {
			c.t.Fatalf("R1: node %s has %v of %s in version %d, incarnation %d; the owner had %v", n.id.Short(), entries, id.Short(), r.Version, r.Incarnation, was)
		}
		if !r.visible {
			continue
		}
		if r.Version < n.highest[id] {
			c.t.Fatalf("R2: node %s shows version %d of %s after version %d", n.id.Short(), r.Version, id.Short(), n.highest[id])
		}
		n.highest[id] = r.Version
		if m := n.members[id]; !isLiving(m) || r.Incarnation <= n.sawDown[id] {
			c.t.Fatalf("R3: node %s shows incarnation %d of %s, which was down", n.id.Short(), r.Incarnation, id.Short())
		}
	}
	if sum != n.bytes || digest != n.digest {
		c.t.Fatalf("R5: node %s has %d bytes and counts %d, or has a wrong digest", n.id.Short(), sum, n.bytes)
	}
}

// expectEqual fails if a living node does not show exactly what all living nodes have.
func (c *cluster) expectEqual() {
	c.t.Helper()
	for _, n := range c.living() {
		for _, o := range c.nodes {
			want := o.owned
			if o.crashed || o.side != n.side {
				want = nil
			}
			if !maps.Equal(n.shown[o.id], want) {
				c.t.Fatalf("R4: node %s shows %v of %s, which has %v", n.id.Short(), n.shown[o.id], o.id.Short(), want)
			}
		}
	}
}
