package state

import (
	"iter"
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
)

// fanOut is the number of parts into which a node divides each level of the ring. More parts need more links and fewer hops.
const fanOut = 8

// ring has the other nodes of a group. It begins after this node, and the lowest ID follows the highest.
type ring []peer.ID

// newRing returns the ring of a node. others must be sorted.
func newRing(self peer.ID, others []peer.ID) ring {
	at, _ := slices.BinarySearchFunc(others, self, peer.ID.Compare)
	return slices.Concat(others[at:], others[:at])
}

// neighbors returns the nodes with which this one exchanges digests. If they have the same member list, they select this node too.
func (r ring) neighbors() (ids peer.Set) {
	add := func(distance int) {
		if distance <= len(r) {
			ids.Add(r[distance-1])
			ids.Add(r[len(r)-distance])
		}
	}
	add(2) // one node that hangs must not interrupt the ring
	for distance := 1; distance <= len(r); distance *= fanOut {
		add(distance)
	}
	return ids
}

// divide divides the nodes between two IDs into parts. It yields the first node of each part, and the ID before which the part ends. Equal
// IDs mean all nodes.
func (r ring) divide(after, until peer.ID) iter.Seq2[peer.ID, peer.ID] {
	return func(yield func(first, until peer.ID) bool) {
		rest := r
		for len(rest) > 0 && !isBetween(after, rest[0], until) {
			rest = rest[1:]
		}
		for distance, size := 1, 1; len(rest) > 0; distance += size {
			if distance == size*fanOut {
				size = distance
			}
			if size >= len(rest) || !isBetween(after, rest[size], until) {
				yield(rest[0], until)
				return
			}
			if !yield(rest[0], rest[size]) {
				return
			}
			rest = rest[size:]
		}
	}
}

// isBetween reports whether an ID is after one ID and before another one on the ring.
func isBetween(after, id, until peer.ID) bool {
	if after.Compare(until) < 0 {
		return after.Compare(id) < 0 && id.Compare(until) < 0
	}
	return after.Compare(id) < 0 || id.Compare(until) < 0
}
