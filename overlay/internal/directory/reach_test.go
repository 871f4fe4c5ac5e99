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
