package hyparview

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim/eventqueue"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// cluster simulates nodes with a network that keeps the order of messages on a link, reports the end of a
// connection to both sides at different times, and ends each dial once.
type cluster struct {
	t      testing.TB
	cfg    Config
	rng    *rand.Rand
	now    time.Time
	queue  eventqueue.Queue
	linkID protocol.LinkID
	nodes  []*node
	byAddr map[string]*node
	ends   map[protocol.LinkID]*end

	directory bool                 // nodes receive the list of living members once per second
	latency   func() time.Duration // of one message

	changes, messages, dials int
}

type node struct {
	*Views
	c         *cluster
	i         int // index in cluster.nodes
	info      protocol.PeerInfo
	dead      bool
	wakeAt    time.Time
	neighbors map[peer.ID]protocol.LinkID // according to the outputs
	draining  map[protocol.LinkID]peer.ID
	wanted    int // number of ContactsWanted
	ignored   map[string]int
	downs     []string // reasons of NeighborDown
	out       protocol.Out
}

// end is one side of a connection.
type end struct {
	id     protocol.LinkID
	node   *node
	other  *end
	up     bool // between LinkUp and LinkDown
	hungUp bool
	lost   bool // messages do not arrive any more
	last   time.Time
}

func newCluster(t testing.TB, seed uint64) *cluster {
	c := &cluster{
		t: t, cfg: Default(), rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_000_000, 0),
		byAddr: map[string]*node{}, ends: map[protocol.LinkID]*end{},
	}
	c.latency = func() time.Duration {
		return 200*time.Microsecond + time.Duration(c.rng.Int64N(int64(2*time.Millisecond)))
	}
	return c
}

// healthyCluster returns a cluster of n nodes whose passive views are filled.
func healthyCluster(t *testing.T, seed uint64, n int) *cluster {
	t.Helper()
	c := newCluster(t, seed)
	all := c.startMany(n)
	for _, m := range all {
		m.contacts(all[:3]...)
	}
	c.runUntil("the cluster is healthy", 30*time.Second, c.healthy)
	c.run(30 * time.Second)
	return c
}

func (c *cluster) in(d time.Duration, do func()) { c.queue.Add(c.now.Add(d), do) }

// run simulates the given time.
func (c *cluster) run(d time.Duration) { c.queue.Run(&c.now, c.now.Add(d)) }

// runUntil simulates until a condition is true, and returns the time that this took.
func (c *cluster) runUntil(condition string, limit time.Duration, ok func() bool) time.Duration {
	c.t.Helper()
	start := c.now
	for !ok() {
		if c.now.Sub(start) > limit {
			c.t.Fatalf("after %v this is not true: %s\n%s", limit, condition, c.describe())
		}
		c.run(20 * time.Millisecond)
	}
	return c.now.Sub(start)
}

// start adds a node with a random ID.
func (c *cluster) start() *node {
	var id peer.ID
	for i := range id {
		id[i] = byte(c.rng.Uint32())
	}
	return c.startAs(id)
}

func (c *cluster) startAs(id peer.ID) *node {
	i := len(c.nodes)
	n := &node{
		c: c, i: i,
		info:      protocol.PeerInfo{ID: id, Name: fmt.Sprint("node", i), Addrs: []string{fmt.Sprintf("n%d:7000", i)}, Incarnation: 1},
		neighbors: map[peer.ID]protocol.LinkID{}, draining: map[protocol.LinkID]peer.ID{}, ignored: map[string]int{},
	}
	n.Views = New(c.cfg, n.info, c.now, rand.New(rand.NewPCG(c.rng.Uint64(), 2)))
	c.nodes = append(c.nodes, n)
	c.byAddr[n.info.Addrs[0]] = n
	n.setWake()
	if c.directory {
		c.in(c.upTo(time.Second), n.learnMembers)
	}
	return n
}

func (c *cluster) startMany(n int) []*node {
	for range n {
		c.start()
	}
	return c.nodes
}

// contacts gives a node the addresses of other nodes.
func (n *node) contacts(nodes ...*node) {
	var list []protocol.Contact
	for _, i := range n.c.rng.Perm(len(nodes)) {
		list = append(list, protocol.Contact{Addrs: nodes[i].info.Addrs})
	}
	n.step(func(out *protocol.Out) { n.Contacts(n.c.now, list, out) })
}

// learnMembers gives a node the members of its connected part of the cluster, once per second.
func (n *node) learnMembers() {
	if n.dead {
		return
	}
	var all []protocol.PeerInfo
	for _, m := range n.c.component(n) {
		all = append(all, m.info)
	}
	n.step(func(out *protocol.Out) { n.Learn(n.c.now, entries(all), out) })
	n.c.in(time.Second, n.learnMembers)
}

// step gives an input to a node, checks the node, and carries out its outputs.
func (n *node) step(f func(out *protocol.Out)) {
	if n.dead {
		return
	}
	n.out.List = n.out.List[:0]
	f(&n.out)
	n.checkNames()
	for _, o := range slices.Clone(n.out.List) {
		n.perform(o)
	}
	n.checkOutputs()
	n.setWake()
}

func (n *node) setWake() {
	at := n.Deadline()
	if at.IsZero() || at.Equal(n.wakeAt) {
		return
	}
	n.wakeAt = at
	n.c.in(max(0, at.Sub(n.c.now)), func() {
		if n.wakeAt.Equal(at) {
			n.wakeAt = time.Time{}
			n.step(func(out *protocol.Out) { n.Wake(n.c.now, out) })
		}
	})
}

// checkNames panics if two nodes in the views have the same name (H1).
func (v *Views) checkNames() {
	names := map[string]bool{}
	for _, c := range v.passive.All() {
		name := c.info.Name
		mustHold(name == "" || !names[name], "H1: no two nodes of the passive view have the same name")
		mustHold(v.peerWithNameOf(&c.info) == nil, "H1: no node of the passive view has the name of a peer")
		names[name] = true
	}
}

// checkOutputs compares the reported neighbors with the active view.
func (n *node) checkOutputs() {
	if len(n.neighbors) != n.active.Len() {
		n.c.t.Fatalf("node %d reported %d neighbors and has %d", n.i, len(n.neighbors), n.active.Len())
	}
	for id, l := range n.active.All() {
		if n.neighbors[id] != l.id {
			n.c.t.Fatalf("node %d reported link %d to %v and has %d", n.i, n.neighbors[id], id.Short(), l.id)
		}
	}
}

func (n *node) perform(o protocol.Output) {
	c := n.c
	switch o := o.(type) {
	case protocol.Dial:
		c.dials++
		c.dial(n, o)
	case protocol.Send:
		c.send(c.ends[o.Link], o.Msg)
	case protocol.SendTo:
		c.sendTo(n, o)
	case protocol.Hangup:
		c.hangup(c.ends[o.Link], o.Flush)
	case protocol.NeighborUp:
		c.changes++
		if _, twice := n.neighbors[o.Peer.ID]; twice {
			c.t.Fatalf("node %d reported a neighbor up twice", n.i)
		}
		n.neighbors[o.Peer.ID] = o.Link
	case protocol.NeighborDraining:
		if n.neighbors[o.Peer] != o.Link {
			c.t.Fatalf("node %d reported a neighbor draining that is not up", n.i)
		}
		delete(n.neighbors, o.Peer)
		n.draining[o.Link] = o.Peer
	case protocol.NeighborDown:
		c.changes++
		n.downs = append(n.downs, o.Why)
		if _, drained := n.draining[o.Link]; !drained && n.neighbors[o.Peer] != o.Link {
			c.t.Fatalf("node %d reported a neighbor down that is not up", n.i)
		}
		delete(n.draining, o.Link)
		if n.neighbors[o.Peer] == o.Link {
			delete(n.neighbors, o.Peer)
		}
	case protocol.ContactsWanted:
		n.wanted++
	case protocol.Ignored:
		n.ignored[o.Why]++
	default:
		c.t.Fatalf("node %d: unexpected output %T", n.i, o)
	}
}

func (c *cluster) living() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.dead })
}

func (c *cluster) byID(id peer.ID) *node {
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.info.ID == id })
	if i < 0 {
		return nil
	}
	return c.nodes[i]
}

// component returns all nodes that are connected to a node, directly or through others.
func (c *cluster) component(from *node) []*node {
	byID := map[peer.ID]*node{}
	for _, n := range c.nodes {
		byID[n.info.ID] = n
	}
	seen := map[*node]bool{from: true}
	queue := []*node{from}
	for i := 0; i < len(queue); i++ {
		for _, id := range queue[i].Active() {
			if m := byID[id]; m != nil && !m.dead && !seen[m] {
				seen[m] = true
				queue = append(queue, m)
			}
		}
	}
	return queue
}

func (c *cluster) connected() bool {
	all := c.living()
	return len(c.component(all[0])) == len(all)
}

// symmetric reports whether each link is in the active views of both nodes.
func (c *cluster) symmetric() bool {
	for _, n := range c.living() {
		for id, l := range n.active.All() {
			e := c.ends[l.id]
			m := c.byID(id)
			if e == nil || m.dead {
				return false
			}
			back, ok := m.Link(n.info.ID)
			if !ok || back != e.other.id {
				return false
			}
		}
	}
	return true
}

// smallest returns the size of the smallest active view.
func (c *cluster) smallest() int {
	least := len(c.nodes)
	for _, n := range c.living() {
		least = min(least, n.active.Len())
	}
	return least
}

func (c *cluster) healthy() bool {
	return c.smallest() >= min(c.cfg.Floor, len(c.living())-1) && c.connected() && c.symmetric()
}

func (c *cluster) fullMesh() bool {
	return c.smallest() == len(c.living())-1 && c.symmetric()
}

// describe returns the views of all nodes.
func (c *cluster) describe() string {
	s := ""
	for _, n := range c.living() {
		s += fmt.Sprintf("node%d %v active", n.i, n.info.ID.Short())
		for _, id := range n.Active() {
			s += fmt.Sprintf(" %d", c.byID(id).i)
		}
		s += fmt.Sprintf("; passive %d, cooling %d, refusals %d\n", n.passive.Len(), n.cooling.Len(), n.refusals)
	}
	return s
}
