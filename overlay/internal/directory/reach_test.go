package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// unreachedBy returns the nodes that cannot connect to a member, as far as n knows.
func (n *node) unreachedBy(id peer.ID) []peer.ID {
	for _, u := range n.d.Roster().Unreached {
		if u.ID == id {
			return u.By
		}
	}
	return nil
}

// hidden returns a cluster in which no node can connect to the first one. The first one has opened its
// links itself.
func hidden(t *testing.T, seed uint64, n, links int) (*cluster, *node) {
	t.Helper()
	cl := newCluster(t, seed, n, regular(seed, n, links), nil)
	cl.settle(5 * time.Second)
	first := cl.nodes[0]
	cl.reset = func(_, to *node) bool { return to == first }
	for _, n := range cl.nodes {
		if l := n.d.linkTo(first.id); l != nil {
			l.addr, n.d.reachAt = "", cl.now
		}
	}
	return cl, first
}

func TestAMemberThatOthersCannotConnectToIsKnownOnBothSides(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl, first := hidden(t, seed, 8, 3)
		cl.run(20 * time.Second)
		for _, n := range cl.nodes[1:] {
			if linked, by := n.d.linkTo(first.id) != nil, n.unreachedBy(first.id); linked && !slices.Equal(by, []peer.ID{n.id}) {
				t.Errorf("node %d does not know that it cannot connect to node 0", n.i)
			} else if linked != slices.Contains(first.unreachedBy(first.id), n.id) {
				t.Errorf("that node %d cannot connect to it is known on node 0: %t, want %t", n.i, !linked, linked)
			}
		}
		cl.reset = never // the firewall accepts connections now
		cl.runUntil(time.Minute, func() bool {
			return !slices.ContainsFunc(cl.nodes, func(n *node) bool { return len(n.d.Roster().Unreached) > 0 })
		})
	})
}

func TestAMemberThatOthersCannotConnectToIsRarelyAccused(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl, first := hidden(t, seed, 12, 3)
		cl.run(time.Minute)
		observer := cl.nodes[5]
		before := len(observer.changes)
		cl.run(20 * time.Minute)
		changes := 0
		for _, c := range observer.changes[before:] {
			if c.Member.Entry.ID == first.id {
				changes++
			}
		}
		if changes > 20 { // an accusation and its reply are up to four changes
			t.Errorf("%d changes of a member that is always alive in 20 minutes, want at most 20", changes)
		}
		if cl.wasDeclaredDown(first) {
			t.Error("it was declared down")
		}
		cl.reset = never
		cl.kill(first)
		took := cl.runUntil(3*time.Second, func() bool { return cl.allSee(first, protocol.StatusDown) })
		t.Logf("seed %d: %d changes in 20 minutes; down on all nodes after %v", seed, changes, took)
	})
}

// A probe can take longer than the time between two attempts, if a firewall discards packets.
func TestAnAttemptToConnectToAPeerIsRepeatedAfterAProbeOfThePeer(t *testing.T) {
	cl, first := hidden(t, 1, 8, 3)
	for _, n := range cl.nodes[1:] {
		r, _ := n.d.records.Get(first.id)
		if n.d.linkTo(first.id) == nil {
			continue
		}
		for i := range n.d.links { // this node has connected to all others
			if l := &n.d.links[i]; l.peer != first.id {
				l.addr = l.peer.Short() + ":1"
			}
		}
		var out protocol.Out
		n.d.probe(cl.now, r.entry.Info(), forReach, &out)
		n.d.reachAt = cl.now
		n.d.reachDue(cl.now, &out)
		if n.d.reachAt.IsZero() {
			t.Errorf("node %d never tries again to connect to node 0", n.i)
		}
	}
}

// unreachedChecker returns a node that has failed twice to connect to member 1.
func unreachedChecker(t *testing.T) *checker {
	c := linkedChecker(t, 4)
	for range missesMax {
		c.expect("one failure is not reported", len(c.d.Roster().Unreached) == 0)
		c.failDial(c.probe(1, forReach), protocol.DialTimeout)
	}
	c.expect("member 1 is reported", len(c.d.Roster().Unreached) == 1)
	return c
}

func TestAMemberIsUnreachableUntilAConnectionANewAddressOrItsEnd(t *testing.T) {
	for _, happen := range []func(*checker){
		func(c *checker) { c.acceptDial(c.probe(1, forReach)) },
		func(c *checker) {
			c.receive(member(1, returned(1), func(r *protocol.Record) { r.Entry.Addrs[0] = "b:1" }))
		},
		func(c *checker) { c.receive(member(1, asDown)) },
		func(c *checker) { c.receive(member(1, asTombstone)) },
	} {
		c := unreachedChecker(t)
		c.receive(member(1, updated))
		c.expect("another update changes nothing", c.d.unreached.Len() == 1)
		happen(c)
		c.expect("it is not reported", c.d.unreached.Len() == 0)
	}
}

func TestAnUnreachableMemberIsTriedAgainUnlessTheNodeIsStrained(t *testing.T) {
	c := unreachedChecker(t)
	turn := func() {
		c.d.probeTurns = 5 // no random probe
		c.d.probeAt = c.now
		c.run(0)
	}
	turn()
	c.failDial(c.takeDial(1), protocol.DialTimeout)
	c.strain()
	turn()
	c.expect("it does not dial", c.dials() == 0)
}

func TestALateNodeCountsOnlyRefusalsAgainstAnAddress(t *testing.T) {
	c := linkedChecker(t, 4)
	c.beLate(1)
	c.failDial(c.probe(1, forReach), protocol.DialTimeout)
	c.failDial(c.probe(1, forReach), protocol.DialRefused)
	c.expect("one failure counts", c.record(1).misses == 1)
	c.acceptDial(c.probe(1, forReach))
	c.expect("a connection cancels it", c.record(1).misses == 0 && c.record(1).refusedIn == 0)
}

// reachingChecker returns a node to which its only two members have connected.
func reachingChecker(t *testing.T) *checker {
	c := newChecker(t, 2, func(cfg *Config) { cfg.ProbeEvery = 10 * time.Second })
	c.linkFrom(1)
	c.linkFrom(2)
	return c
}

func TestEachPeerIsDialedSoonAndThenRarely(t *testing.T) {
	c := reachingChecker(t)
	c.expect("it dials three times", c.runFailing(9*time.Second, 1, 2) == 3)
	c.expect("only one peer has had a second attempt", c.d.unreached.Len() == 1 && c.record(2).misses == 1)
	c.expect("it tells that peer",
		slices.ContainsFunc(take[protocol.Ping](c), func(m protocol.Ping) bool { return m.Unreached }))
}

func TestPeersAreNotDialedDuringAStrainOrJustAfterAPause(t *testing.T) {
	c := reachingChecker(t)
	c.pause(2 * time.Second)
	c.strain()
	c.expect("it does not dial", c.runFailing(5*time.Second, 1, 2) == 0)
}

func TestOnlyRecentComplaintsOfPeersCount(t *testing.T) {
	c := linkedChecker(t, 4)
	complains := func(i int, unreached bool) bool {
		c.from(i, protocol.Ping{Unreached: unreached})
		return len(c.d.Roster().Unreached) > 0
	}
	c.expect("only a peer can complain", !complains(3, true) && complains(2, true))
	c.expect("its last ping counts", !complains(2, false) && complains(2, true))
	c.skip(complaintFor)
	c.expect("a complaint expires", !complains(3, false))
}

func TestTrustGrowsWithEachReplyUpToALimitAndIsForgotten(t *testing.T) {
	c := linkedChecker(t, 4)
	r := c.record(1)
	lasts := func(d time.Duration) bool {
		return c.d.isTrusted(c.now.Add(d-1), r, true) && !c.d.isTrusted(c.now.Add(d), r, true)
	}
	for i := range 100 {
		r.countReply(c.now)
		c.expect("the time doubles", lasts(min(trustMin<<min(i, 5), trustMax)))
	}
	c.skip(3 * trustMax)
	r.countReply(c.now)
	c.expect("it is short again", lasts(trustMin))
	c.receive(member(3, asDown))
	c.expect("it ends when another member goes down", !c.d.isTrusted(c.now, r, true))
}

func TestTrustOutweighsFailedConnectionsButNoOtherEvidence(t *testing.T) {
	for evidence, happen := range map[string]func(*checker){
		"":                          func(c *checker) { c.failDial(c.probe(1, forEvidence), protocol.DialTimeout) },
		"another member accuses it": func(c *checker) { c.addOpinion(2, 1, true) },
		"its link is silent":        func(c *checker) { c.link(1) },
		"its link broke": func(c *checker) {
			c.link(1)
			c.breakLink(1)
		},
	} {
		c := linkedChecker(t, 3)
		happen(c)
		c.record(1).countReply(c.now)
		c.runFailing(5*time.Second, 2)
		c.expect("the inquiry ends unless "+evidence,
			c.accuses(1) == (evidence != "") && c.accuses(1) == c.d.inquiries.Has(idOf(1)))
	}
}

func TestAPeerWithoutAnAddressIsNotDialed(t *testing.T) {
	c := reachingChecker(t)
	c.receiveAll(1, 2, updated, func(rec *protocol.Record) { rec.Entry.Addrs = nil })
	c.expect("it does not dial", c.runFailing(5*time.Second, 1, 2) == 0)
}
