package directory

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim/eventqueue"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// cluster simulates directories that are connected by a given graph. Broadcasts are flooded. The
// same seed always gives the same run.
type cluster struct {
	t     *testing.T
	cfg   Config
	rng   *rand.Rand
	now   time.Time
	begin time.Time
	queue eventqueue.Queue
	nodes []*node
	conns []*conn
	edges [][2]int // links that are opened whenever they are missing
	floor int      // nodes with fewer links get links to random nodes

	drop  func(a, b *node) bool  // messages between a and b are lost, and connections time out
	reset func(a, b *node) bool  // connections between a and b are refused
	sent  map[string]int         // number of messages by type
	watch func(protocol.Message) // called for each message; nil: not called
}

type state uint8

const (
	running state = iota
	stopped       // as after SIGSTOP: connections stay open, and received data waits
	dead
)

type node struct {
	c       *cluster
	i       int // index in cluster.nodes
	id      peer.ID
	d       *Directory
	state   state
	waiting []func() // data that a stopped node received
	conns   map[protocol.LinkID]*conn
	links   protocol.LinkID
	seen    map[[2]uint64]bool // broadcasts
	casts   uint64
	wakeAt  time.Time
	fatal   string
	changes []protocol.MemberChange
	ignored map[string]int
}

func never(_, _ *node) bool { return false }

func idOf(n int) peer.ID {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, uint64(n)))
	return peer.ID(sum[:peer.IDLen])
}

// newCluster starts n nodes and opens their links.
func newCluster(t *testing.T, seed uint64, n int, edges [][2]int, change func(*Config)) *cluster {
	t.Helper()
	begin := time.UnixMilli(1_700_000_000_000)
	c := &cluster{
		t: t, cfg: Default(), rng: rand.New(rand.NewPCG(seed, 7)), now: begin, begin: begin, edges: edges, drop: never, reset: never,
		sent: map[string]int{},
	}
	if change != nil {
		change(&c.cfg)
	}
	for i := range n {
		c.start(idOf(i), fmt.Sprintf("n%d", i))
	}
	c.openLinks()
	return c
}

// settledCluster returns a cluster of 64 nodes with five links each, some seconds after all nodes
// know each other.
func settledCluster(t *testing.T, seed uint64) *cluster {
	t.Helper()
	c := newCluster(t, seed, 64, regular(seed, 64, 5), nil)
	c.settle(5 * time.Second)
	c.run(5*time.Second + time.Duration(c.rng.Int64N(int64(time.Second)))) // any time between two pings
	c.floor = 4
	return c
}

// start starts a process without links.
func (c *cluster) start(id peer.ID, name string) *node {
	n := &node{c: c, i: len(c.nodes), id: id, conns: map[protocol.LinkID]*conn{}, seen: map[[2]uint64]bool{}, ignored: map[string]int{}}
	self := protocol.Entry{ID: id, Name: name, Addrs: []string{id.Short() + ":1"}}
	n.d = New(c.cfg, self, rand.New(rand.NewPCG(c.rng.Uint64(), 1)), c.now)
	c.nodes = append(c.nodes, n)
	c.step(n, func(*protocol.Out) {})
	return n
}

// latency returns the time that a message needs.
func (c *cluster) latency() time.Duration {
	return 200*time.Microsecond + time.Duration(c.rng.IntN(600))*time.Microsecond
}

// run simulates the given time.
func (c *cluster) run(d time.Duration) { c.queue.Run(&c.now, c.now.Add(d)) }

// runUntil simulates until a condition is true, and returns the time that this took.
func (c *cluster) runUntil(limit time.Duration, condition func() bool) time.Duration {
	c.t.Helper()
	from := c.now
	for c.now.Sub(from) < limit {
		if condition() {
			return c.now.Sub(from)
		}
		c.run(time.Millisecond)
	}
	c.t.Fatalf("the condition did not become true within %v", limit)
	return 0
}

// step gives an input to a node. If the node is stopped, the input waits.
func (c *cluster) step(n *node, do func(*protocol.Out)) {
	switch n.state {
	case dead:
		return
	case stopped:
		n.waiting = append(n.waiting, func() { c.step(n, do) })
		return
	}
	var out protocol.Out
	do(&out)
	wakes := 0
	for at := n.d.Deadline(); !at.IsZero() && !c.now.Before(at); at = n.d.Deadline() {
		wakes++
		if wakes > 1000 {
			c.t.Fatalf("node %d would spin: its deadline stays %v in the past", n.i, c.now.Sub(at))
		}
		n.d.Wake(c.now, &out)
	}
	n.d.Check()
	n.d.CheckInquiries()
	for i := 0; i < len(out.List); i++ {
		c.perform(n, out.List[i])
	}
	if at := n.d.Deadline(); !at.IsZero() && !at.Equal(n.wakeAt) {
		n.wakeAt = at
		c.queue.Add(at, func() {
			if n.wakeAt.Equal(at) || n.state == stopped {
				c.step(n, func(*protocol.Out) {})
			}
		})
	}
}

func (c *cluster) perform(n *node, out protocol.Output) {
	switch o := out.(type) {
	case protocol.Send:
		if conn := n.conns[o.Link]; conn != nil {
			c.send(conn, n, o.Msg)
		}
	case protocol.Dial:
		c.dial(n, o)
	case protocol.Hangup:
		if conn := n.conns[o.Link]; conn != nil {
			c.hangup(conn, n)
		}
	case protocol.PublishRecords:
		n.casts++
		c.flood(n, nil, [2]uint64{uint64(n.i), n.casts}, n.id, o.Records)
	case protocol.MembersChanged:
		n.changes = append(n.changes, o.Changes...)
	case protocol.Fatal:
		n.fatal = o.Why
		c.kill(n)
	case protocol.Ignored:
		n.ignored[o.Why]++
	case protocol.LinkTiming:
		limit := 10 * time.Second
		if n.d.Level().IsStrained { // it waits longer for a Pong, and may get no faster one
			limit = n.d.silentAfter()
		}
		if o.RTT < 0 || o.RTT > limit {
			c.t.Fatalf("RTT %v", o.RTT)
		}
	default:
		c.t.Fatalf("unexpected output %T", out)
	}
}

// --- faults -----------------------------------------------------------------------

// kill ends a process at once. Its connections break.
func (c *cluster) kill(n *node) {
	n.state, n.waiting = dead, nil
	for _, conn := range n.list() {
		s := conn.side(n)
		conn.open[s] = false
		delete(n.conns, conn.ids[s])
		c.deliver(conn, n, func() { c.ended(conn, 1-s, protocol.DownReset) })
	}
}

func (c *cluster) stop(n *node) { n.state = stopped }

// resume continues a stopped process. It receives all data that has arrived since at once.
func (c *cluster) resume(n *node) {
	n.state = running
	waiting := n.waiting
	n.waiting = nil
	for _, do := range waiting {
		do()
	}
	c.step(n, func(*protocol.Out) {})
}

// leave lets a node leave. Its process ends 200 ms later.
func (c *cluster) leave(n *node) {
	c.step(n, func(out *protocol.Out) { n.d.Leave(c.now, out) })
	c.queue.Add(c.now.Add(200*time.Millisecond), func() { c.kill(n) })
}

// refuse breaks the connections for which the rule returns true, and refuses new ones.
func (c *cluster) refuse(rule func(a, b *node) bool) {
	c.reset = rule
	for _, conn := range slices.Clone(c.conns) {
		if rule(conn.ends[0], conn.ends[1]) {
			c.ended(conn, 0, protocol.DownReset)
			c.ended(conn, 1, protocol.DownReset)
		}
	}
}
