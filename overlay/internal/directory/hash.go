package directory

import (
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// These hashes must be equal on all nodes: of records for the digests of member lists, and of members for the committee that decides about
// a suspect.

// fnv is a 64-bit FNV-1a hash (draft-eastlake-fnv). Lengths are hashed before the data, so that
// different values never have the same input.
type fnv uint64

const (
	fnvStart fnv = 14695981039346656037
	fnvPrime fnv = 1099511628211
)

func (h *fnv) u64(v uint64) {
	for range 8 {
		*h = (*h ^ fnv(v&0xff)) * fnvPrime
		v >>= 8
	}
}

func (h *fnv) id(id peer.ID) {
	for _, b := range id {
		*h = (*h ^ fnv(b)) * fnvPrime
	}
}

func (h *fnv) str(s string) {
	h.u64(uint64(len(s)))
	for i := range len(s) {
		*h = (*h ^ fnv(s[i])) * fnvPrime
	}
}

func (h *fnv) strs(list []string) {
	h.u64(uint64(len(list)))
	for _, s := range list {
		h.str(s)
	}
}

func (h *fnv) flag(b bool) {
	if b {
		h.u64(1)
	} else {
		h.u64(0)
	}
}

// sum mixes the bits, so that sums of hashes of similar values differ.
func (h *fnv) sum() uint64 { return rendezvous.Spread(uint64(*h)) }

// hashEntry returns the hash of all fields of an entry. A signed entry has also the fields that this version does not know.
func hashEntry(e *protocol.Entry) uint64 {
	h := fnvStart
	if e.Signed != "" {
		h.str(e.Signed)
		return h.sum()
	}
	h.id(e.ID)
	h.str(e.Name)
	h.u64(e.Started)
	h.u64(e.Incarnation)
	h.u64(e.Version)
	h.strs(e.Addrs)
	h.str(e.Zone)
	h.u64(uint64(len(e.Tags)))
	for _, t := range e.Tags {
		h.str(t.Key)
		h.str(t.Value)
	}
	h.strs(e.Handlers)
	h.strs(e.Groups)
	h.u64(uint64(e.Streams))
	h.u64(uint64(e.VersionMin))
	h.u64(uint64(e.VersionMax))
	h.flag(e.Left)
	h.flag(e.Draining)
	if e.Provisional { // only a set flag is a part of the hash
		h.flag(true)
	}
	if e.Recalls != 0 {
		h.u64(e.Recalls)
	}
	return h.sum()
}

// hashOpinion returns the hash of all fields of an opinion.
func hashOpinion(o *protocol.Opinion) uint64 {
	h := fnvStart
	h.id(o.Accused)
	h.u64(o.Incarnation)
	h.u64(o.Version)
	h.id(o.Author)
	h.u64(o.Counter)
	h.flag(o.Accuse)
	h.flag(o.HalfWeight)
	h.str(string(o.Proof))
	return h.sum()
}

// hashDown returns the hash of the fact that a node was declared down up to an incarnation. It is
// zero if the incarnation is zero.
func hashDown(id peer.ID, down uint64) uint64 {
	if down == 0 {
		return 0
	}
	h := fnvStart
	h.id(id)
	h.u64(down)
	return h.sum()
}

// bucketOf returns the bucket of a node's record for anti-entropy.
func bucketOf(id peer.ID) uint8 {
	h := fnvStart
	h.id(id)
	return uint8(h.sum() >> 56)
}

// hashRank returns the place of a member in the order in which members probe a suspect. The lowest
// one is the first. This is rendezvous hashing: all nodes compute the same order.
func hashRank(suspect peer.ID, incarnation uint64, member peer.ID) uint64 {
	h := fnvStart
	h.id(suspect)
	h.u64(incarnation)
	h.id(member)
	return h.sum()
}
