package directory

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestInventedMembersDisappear introduces members that do not exist. Their address refuses connections, or does not respond.
// The members that do exist are not affected: the record of a node that crashed is kept for a day.
func TestInventedMembersDisappear(t *testing.T) {
	for _, silent := range []bool{false, true} {
		for _, invented := range []int{1, 40} {
			t.Run(fmt.Sprintf("%d members, silent address: %v", invented, silent), func(t *testing.T) {
				c := newCluster(t, 1, 10, regular(1, 10, 5), func(c *Config) { c.PurgeAfter, c.StoppedMax = 24*time.Minute, 20*time.Minute })
				c.settle(5 * time.Second)
				c.run(doubtFor)
				crashed := c.nodes[9]
				c.kill(crashed)
				c.invent(1000, invented, silent)
				counts := func(wrong func(m *protocol.Member) bool) bool {
					return slices.ContainsFunc(c.nodes[:9], func(n *node) bool {
						return slices.ContainsFunc(n.d.Roster().Members, func(m *protocol.Member) bool { return m.Entry.Started == started && wrong(m) })
					})
				}
				if !counts(func(m *protocol.Member) bool { return !m.Doubtful }) {
					t.Fatal("the cluster does not know the invented members, so this test shows nothing")
				}
				doubted := c.runUntil(doubtFor, func() bool { return !counts(func(m *protocol.Member) bool { return !m.Doubtful }) })
				deleted := c.runUntil(2*time.Minute, func() bool { return !counts(func(*protocol.Member) bool { return true }) })
				t.Logf("not called after %v, deleted after another %v", doubted, deleted)
				c.run(10 * time.Second)
				for _, n := range c.nodes[:9] {
					if m := n.d.Member(crashed.id); m == nil || m.Status != protocol.StatusDown || m.Doubtful || n.d.records.Len() != 10 {
						t.Errorf("node %d has %d records, and sees the crashed node as %+v", n.i, n.d.records.Len(), m)
					}
				}
			})
		}
	}
}

// invent introduces members that do not exist. Their address refuses connections, or does not respond.
func (c *cluster) invent(first, count int, silent bool) {
	addr := "127.0.0.1:1"
	if silent {
		wall := c.start(idOf(first), "wall")
		c.stop(wall)
		addr = wall.d.Self().Addrs[0]
	}
	var records []protocol.Record
	for i := range count {
		e := entryOf(first+1+i, fmt.Sprint("invented-", first+i), started)
		e.Addrs = []string{addr}
		records = append(records, protocol.Record{Entry: e})
	}
	c.flood(c.nodes[0], nil, [2]uint64{uint64(first), 1}, idOf(first), records)
}

// TestOnlyAFewInventedMembersAreCalled introduces hundreds of members that do not exist, again and again. Meanwhile, a node joins that exists.
func TestOnlyAFewInventedMembersAreCalled(t *testing.T) {
	quick.SkipHeavy(t)
	for _, silent := range []bool{false, true} {
		t.Run(fmt.Sprintf("silent address: %v", silent), func(t *testing.T) {
			nodes := 16
			if testing.Short() {
				nodes = 6
			}
			c := newCluster(t, 1, nodes, regular(1, nodes, 5), nil)
			c.settle(5 * time.Second)
			c.run(2 * testedFor)
			all := slices.Clone(c.nodes)
			most, reported := 0, 0
			observe := func(period, step time.Duration) {
				for range period / step {
					c.run(step)
					for _, n := range all {
						called := 0
						for _, m := range n.d.Roster().Members {
							if m.Entry.Started == started && !m.Doubtful {
								called++
							}
						}
						most = max(most, called)
					}
				}
			}
			for batch := range 4 {
				c.invent(1000*(batch+1), 450, silent)
				observe(5*time.Second, 50*time.Millisecond)
				if batch == 0 {
					c.run(newFor) // then the nodes are not new any more
				}
				if batch == 2 {
					joined := c.start(idOf(500), "joined")
					c.link(joined, c.nodes[0])
					c.link(joined, c.nodes[1])
					took := c.runUntil(time.Second, func() bool {
						return !slices.ContainsFunc(all, func(n *node) bool {
							m := n.d.Member(joined.id)
							return m == nil || m.Doubtful
						})
					})
					t.Logf("all nodes call the node that joined after %v", took)
				}
			}
			first := most
			most = 0
			c.run(30 * time.Second)
			observe(newFor, time.Second)
			if most > 0 {
				t.Errorf("a node calls %d invented members more than 30 s after the last one has appeared", most)
			}
			most = first
			for _, n := range all {
				count := 0
				for _, change := range n.changes {
					if change.Kind == protocol.ChangeUp && change.Member.Entry.Started == started {
						count++
					}
				}
				reported = max(reported, count)
			}
			t.Logf("a node has called up to %d invented members at once, and %d in total", most, reported)
			if limit := newMin + 1; most > limit || reported > 3*limit {
				t.Errorf("want at most %d at once, and %d within three minutes", limit, 3*limit)
			}
		})
	}
}

func TestAPeerCanIntroduceOnlyALimitedNumberOfNodes(t *testing.T) {
	d := newDirectory(idOf(0), func(c *Config) { c.NewMax = 40 })
	d.unpublished = true
	next := 1000
	introduce := func(now time.Time, by peer.ID, isPeer bool) string {
		next++
		return d.Introduce(now, by, isPeer, []protocol.Record{{Entry: entryOf(next, "new", started)}, {Entry: d.self.entry}})
	}
	if why := introduce(noon, idOf(1), false); why != "" {
		t.Errorf("a node that is not a member yet ignores new members: %s", why)
	}
	d.unpublished = false
	if why := introduce(noon, idOf(1), false); why != WhyNotPeer {
		t.Errorf("a node that is not a peer introduced a member: %q", why)
	}
	for by, want := range []int{10, 10, 10, 10, 0} {
		accepted := 0
		for range 20 {
			if introduce(noon, idOf(by+1), true) == "" {
				accepted++
			}
		}
		if accepted != want {
			t.Errorf("peer %d introduced %d nodes, want %d", by+1, accepted, want)
		}
	}
	if why := introduce(noon.Add(introduceFor), idOf(1), true); why != "" {
		t.Errorf("later, a peer cannot introduce more: %s", why)
	}
	if why := d.Introduce(noon, idOf(9), false, []protocol.Record{{Entry: d.self.entry}}); why != "" {
		t.Errorf("a record of a known node is ignored: %s", why)
	}
}

// BenchmarkMembersGoDown measures the time that a node needs for each member that is declared down. It must not depend on the
// number of members.
func BenchmarkMembersGoDown(b *testing.B) {
	for _, members := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				d := newDirectory(idOf(0), nil)
				for i := range members {
					d.Delivered(noon, idOf(1), protocol.DirectoryBody{Records: []protocol.Record{{Entry: entryOf(i+1, fmt.Sprint(i), started)}}}, &protocol.Out{})
				}
				b.StartTimer()
				for i := range members {
					down := protocol.Record{Entry: entryOf(i+1, fmt.Sprint(i), started), Down: started}
					d.Delivered(noon, idOf(1), protocol.DirectoryBody{Records: []protocol.Record{down}}, &protocol.Out{})
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*members), "ns/member")
		})
	}
}

// TestTheMemberListHasALimitInBytes introduces members with very long lists of methods.
func TestTheMemberListHasALimitInBytes(t *testing.T) {
	d := newDirectory(idOf(0), func(c *Config) { c.BytesMax = 1 << 20 })
	receive := func(i int, version, down uint64, methods int) *protocol.Member {
		e := entryOf(i, fmt.Sprint(i), started)
		e.Version = version
		for m := range methods {
			e.Handlers = append(e.Handlers, fmt.Sprintf("%0255d", m))
		}
		d.Delivered(noon, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{{Entry: e, Down: down}}}, &protocol.Out{})
		return d.Member(idOf(i))
	}
	if receive(1, 1, 0, protocol.MaxHandlers) == nil || receive(2, 1, 0, 1) == nil {
		t.Fatal("members that fit are ignored")
	}
	if receive(3, 1, 0, protocol.MaxHandlers) != nil {
		t.Error("a member was added although the list is full")
	}
	if m := receive(2, 2, 0, protocol.MaxHandlers); m == nil || m.Entry.Version != 1 {
		t.Errorf("a known member has become too large: %+v", m)
	}
	receive(1, 1, started, protocol.MaxHandlers)
	if receive(3, 1, 0, protocol.MaxHandlers) == nil || d.Member(idOf(1)) != nil {
		t.Error("a member that is down was not deleted for a new one")
	}
}

// The messages that open a link arrive before the record of the peer.
func TestANewPeerThatCrashesBeforeItsNextMessageIsNotDoubtful(t *testing.T) {
	d, out := newDirectory(idOf(0), nil), &protocol.Out{}
	d.unpublished = false
	linked, stranger := entryOf(1, "peer", started), entryOf(2, "stranger", started)
	d.NeighborUp(noon, 1, linked.Info(), out)
	for e, want := range map[*protocol.Entry]bool{linked: false, stranger: true} {
		d.apply(noon, &protocol.Record{Entry: e}, idOf(9), out)
		d.apply(noon, &protocol.Record{Entry: e, Down: e.Incarnation}, idOf(9), out)
		if m := d.Member(e.ID); m.Status != protocol.StatusDown || m.Doubtful != want {
			t.Errorf("%s is %v, doubtful: %v, want down and %v", e.Name, m.Status, m.Doubtful, want)
		}
	}
}

func TestRandomProbesKeepTheirPaceWhileAMemberCanBeDoubtful(t *testing.T) {
	c := newChecker(t, 1, nil)
	c.link(1)
	c.run(2*doubtFor, 1)
	c.expect("the cluster is calm", c.d.isCalm(c.now))
	c.receive(protocol.Record{Entry: entryOf(2, "m2", 1000)})
	c.expect("a new member ends that", !c.d.isCalm(c.now.Add(doubtFor-time.Second)))
	c.expect("but not for longer", c.d.isCalm(c.now.Add(doubtFor)))
}

func TestEachListedAddressSparesOneNewMemberTheTest(t *testing.T) {
	const count = 40
	for name, tt := range map[string]struct {
		addrs              int
		isListed, isPolled bool
		least, most        int
	}{
		"listed":                {addrs: count, isListed: true, least: count, most: count},
		"listed after its join": {addrs: count, isPolled: true, least: count, most: count},
		"not listed":            {addrs: count, least: newMin, most: newMin + 1},
		"all at two addresses":  {addrs: 2, isListed: true, least: newMin + 2, most: newMin + 3},
	} {
		c := newChecker(t, 3, nil)
		c.d.newcomers = newcomers{}
		polled := map[string]bool{}
		c.d.cfg.IsListed = func(addr string) bool { return tt.isListed || polled[addr] }
		called := 0
		for i := range count {
			e := entryOf(1000+i, fmt.Sprint("new-", i), started)
			e.Addrs = []string{fmt.Sprintf("10.1.0.%d:7827", i%tt.addrs)}
			c.d.Delivered(c.now, e.ID, protocol.DirectoryBody{Records: []protocol.Record{{Entry: e}}}, &c.out)
			polled[e.Addrs[0]] = tt.isPolled
			if !c.d.Member(e.ID).Doubtful {
				called++
			}
		}
		if called < tt.least || called > tt.most {
			t.Errorf("%s: %d members are called without a test, want %d to %d", name, called, tt.least, tt.most)
		}
	}
}

func TestTheListedAddressOfALivingMemberVouchesForNoOther(t *testing.T) {
	c := newChecker(t, 3, func(c *Config) { c.IsListed = func(string) bool { return true } })
	c.d.newcomers = newcomers{since: c.now, believed: newMin}
	e := entryOf(1000, "invented", started)
	e.Addrs = c.d.Member(idOf(1)).Entry.Addrs
	c.d.Delivered(c.now, e.ID, protocol.DirectoryBody{Records: []protocol.Record{{Entry: e}}}, &c.out)
	c.expect("it waits for a test", c.d.Member(e.ID).Doubtful)
}
