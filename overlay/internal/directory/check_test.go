package directory

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Questions about the state of a simulated cluster.

func (n *node) status(of *node) protocol.Status {
	if m := n.d.Member(of.id); m != nil {
		return m.Status
	}
	return 0
}

// allSee reports whether a node has the given status on all other running nodes.
func (c *cluster) allSee(of *node, status protocol.Status) bool {
	for _, n := range c.nodes {
		if n != of && n.state == running && n.status(of) != status {
			return false
		}
	}
	return true
}

// settle simulates until all running nodes have equal directories, in which all running nodes are
// alive.
func (c *cluster) settle(limit time.Duration) time.Duration {
	c.t.Helper()
	return c.runUntil(limit, func() bool {
		return equal(c.nodes...) && !slices.ContainsFunc(c.nodes, func(n *node) bool {
			return n.state == running && !c.allSee(n, protocol.StatusAlive)
		})
	})
}

// equal reports whether the running nodes have equal directories.
func equal(nodes ...*node) bool {
	var first *node
	for _, n := range nodes {
		switch {
		case n.state != running:
		case first == nil:
			first = n
		case n.d.digest != first.d.digest:
			return false
		}
	}
	return true
}

// reports returns how many changes of a kind a node has reported about a member.
func (n *node) reports(of peer.ID, kind protocol.ChangeKind) int {
	count := 0
	for _, c := range n.changes {
		if c.Kind == kind && c.Member.Entry.ID == of {
			count++
		}
	}
	return count
}

// wasDeclaredDown reports whether any node knows that a node was declared down.
func (c *cluster) wasDeclaredDown(of *node) bool {
	for _, n := range c.nodes {
		if r, ok := n.d.records.Get(of.id); ok && r.down > 0 {
			return true
		}
	}
	return false
}

// hashOf returns the part of the digest of an exported record.
func hashOf(rec *protocol.Record) uint64 {
	sum := hashEntry(rec.Entry) + hashDown(rec.Entry.ID, rec.Down)
	for i := range rec.Opinions {
		sum += hashOpinion(&rec.Opinions[i])
	}
	return sum
}

// checkSums compares the values that directories update with each change with newly computed ones.
func (c *cluster) checkSums() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.state == dead {
			continue
		}
		var digest uint64
		var buckets [protocol.Buckets]uint64
		living := 0
		for id, r := range n.d.records.All() {
			if rec := r.export(); r != n.d.self || !n.d.unpublished {
				digest += hashOf(&rec)
				buckets[bucketOf(id)] += hashOf(&rec)
			}
			if r.isLiving() {
				living++
			}
		}
		if digest != n.d.digest || buckets != n.d.buckets || living != n.d.living {
			c.t.Fatalf("node %d: the digest, the bucket hashes or the number of living members are wrong", n.i)
		}
	}
}
