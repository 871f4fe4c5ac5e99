package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A new node receives fewSent of the manyGone newer tombstones, and so none of the older ones that a test is about.
const fewSent, manyGone = 4, 20

// agedCluster has old nodes, which have all tombstones, and hosts for new ones.
type agedCluster struct {
	*World
	t     *testing.T
	spare []*Host
}

// forAgedClusters runs a test with nodes that send only a few of their tombstones.
func forAgedClusters(t *testing.T, test func(c *agedCluster)) {
	forSeeds(t, 10, func(t *testing.T, seed uint64) {
		c := &agedCluster{World: New(LAN(seed)), t: t}
		c.cfg.Core.Directory.TombstonesSent = fewSent
		for range 8 {
			c.Start()
			c.spare = append(c.spare, c.AddHost("")) // before a partition, so that it cuts them off too
		}
		discover(c.Nodes, c.Nodes[:3])
		waitFor(t, c.World, 20*time.Second, c.Settled)
		test(c)
	})
}

// forget waits until the observers have a member as down, and makes them forget it.
func (c *agedCluster) forget(member *Node, observers []*Node) {
	waitFor(c.t, c.World, time.Minute, func() string {
		if slices.ContainsFunc(observers, func(n *Node) bool { return c.SeesUp(n, member) }) {
			return member.String() + " is not down"
		}
		return ""
	})
	observers[0].give(protocol.Forget{IDs: []peer.ID{member.ID}})
	c.Run(time.Second)
}

// grow adds newer tombstones to the old nodes, and starts new nodes with them as contacts.
func (c *agedCluster) grow(old []*Node) (fresh []*Node) {
	var gone []protocol.Tombstone
	for i := range manyGone {
		gone = append(gone, protocol.Tombstone{ID: peer.ID{1, byte(i)}, Name: fmt.Sprint("gone", i), Started: 1})
	}
	old[0].give(protocol.Forget{Unknown: gone})
	c.Run(time.Second)
	for i, h := range c.spare {
		n := c.StartOn(h)
		n.Contacts(old[i%len(old)].Addr())
		fresh = append(fresh, n)
		c.Run(time.Second)
	}
	return fresh
}

// mustBeQuiet fails the test if the nodes still exchange their lists.
func (c *agedCluster) mustBeQuiet() {
	c.Run(10 * time.Second)
	c.Report = NewReport()
	c.Run(30 * time.Second)
	mustBeValid(c.t, c.World)
	if n := c.Report.Messages["sync_hashes"]; n > 0 {
		c.t.Errorf("seed %d: the nodes have begun %d more exchanges", c.cfg.Seed, n)
	}
}

func TestNodesWithDifferentTombstonesStopSynchronizing(t *testing.T) {
	forAgedClusters(t, func(c *agedCluster) {
		old := slices.Clone(c.Nodes)
		sent := map[int]bool{}
		for _, n := range old {
			n.Tap = func(m protocol.Message) {
				if list, ok := m.(protocol.SyncRecords); ok {
					isEntry := func(r protocol.Record) bool { return r.Tombstone == nil }
					sent[len(slices.DeleteFunc(slices.Clone(list.Records), isEntry))] = true
				}
			}
		}
		c.grow(old)
		waitFor(c.t, c.World, 20*time.Second, c.Settled)
		if !sent[fewSent] || c.Report.Messages["sync_hashes"] == 0 {
			c.t.Errorf("seed %d: the lists had these numbers of tombstones: %v", c.cfg.Seed, sent)
		}
		c.mustBeQuiet()
	})
}

func TestAForgottenMemberIsReadmittedThroughANodeWithoutItsTombstone(t *testing.T) {
	forAgedClusters(t, func(c *agedCluster) {
		absent, old := c.Nodes[0], slices.Clone(c.Nodes[1:])
		c.Partition([]*Node{absent})
		c.forget(absent, old)
		fresh := c.grow(old)
		for _, n := range fresh {
			c.Mend(absent, n)
		}
		absent.Contacts(fresh[0].Addr())
		hasReturned := func() string {
			for _, n := range slices.Concat(old, fresh) {
				if m := n.core.Member(absent.ID); m == nil || !m.TakesPart() || m.Readmitted.IsZero() {
					return fmt.Sprintf("%v has not readmitted it: %+v", n, m)
				}
			}
			return ""
		}
		waitFor(c.t, c.World, 30*time.Second, hasReturned)
		c.EndFaults()
		waitFor(c.t, c.World, time.Minute, c.Settled)
		c.mustBeQuiet()
	})
}

func TestADeadMemberThatAnAbsentNodeBringsBackIsSoonDownAgain(t *testing.T) {
	quick.SkipHeavy(t)
	for _, oldNodesLeave := range []bool{false, true} { // then no node may have the tombstone
		forAgedClusters(t, func(c *agedCluster) {
			absent, dead, old := c.Nodes[0], c.Nodes[1], slices.Clone(c.Nodes[2:])
			c.Pause(absent)
			c.PowerOff(dead)
			c.forget(dead, old)
			fresh := c.grow(old)
			for _, n := range old {
				if oldNodesLeave {
					c.Leave(n)
					c.Run(time.Second)
				}
			}
			c.Resume(absent)
			absent.Contacts(fresh[len(fresh)-1].Addr())
			waitFor(c.t, c.World, 30*time.Second, func() string { return allSee(c.World, absent, true) })
			wasBack := slices.ContainsFunc(fresh, func(n *Node) bool { return c.SeesUp(n, dead) })
			took := waitFor(c.t, c.World, 30*time.Second, func() string { return allSee(c.World, dead, false) })
			c.t.Logf("seed %d: old nodes left: %t; it was back: %t, for %v", c.cfg.Seed, oldNodesLeave, wasBack, took)
			waitFor(c.t, c.World, time.Minute, c.Settled)
			c.mustBeQuiet()
		})
	}
}
