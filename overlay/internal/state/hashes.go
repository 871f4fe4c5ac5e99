package state

import (
	"cmp"
	"crypto/sha256"
	"encoding"
	"hash"
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// blockLen is the number of entries between two saved states of the hash function.
const blockLen = 64

// hashes computes the hash of all entries of this node, which each update signs. That hash covers the entries in the
// order of their versions, so a new or rewritten entry is the last one. sum continues after the last unchanged block,
// and so reads only the entries that are newer than the oldest one that was replaced or deleted.
type hashes struct {
	entries []hashed
	saved   [][]byte // the state of the hash function after each block at the start that has not changed
}

type hashed struct {
	version   uint64
	hash      protocol.Hash
	isRemoved bool
}

type resumable interface {
	hash.Hash
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

func (h *hashes) add(entries []protocol.StateEntry) {
	for i := range entries {
		e := hashed{version: entries[i].Version}
		protocol.AppendHashes(e.hash[:0], entries[i:i+1])
		h.entries = append(h.entries, e)
	}
}

// remove removes the entry with a version if it exists.
func (h *hashes) remove(version uint64) {
	compare := func(e hashed, version uint64) int { return cmp.Compare(e.version, version) }
	if i, exists := slices.BinarySearchFunc(h.entries, version, compare); exists {
		h.entries[i].isRemoved = true
		h.saved = h.saved[:min(len(h.saved), i/blockLen)]
	}
}

// sum returns the same as protocol.HashEntries for all entries.
func (h *hashes) sum() protocol.Hash {
	function, ok := sha256.New().(resumable)
	mustHold(ok, "the hash function can save its state")
	unchanged := len(h.saved) * blockLen
	if unchanged > 0 {
		err := function.UnmarshalBinary(h.saved[len(h.saved)-1])
		mustHold(err == nil, "the hash function accepts its own state")
	}
	rest := slices.DeleteFunc(h.entries[unchanged:], func(e hashed) bool { return e.isRemoved })
	h.entries = h.entries[:unchanged+len(rest)]
	joined := make([]byte, 0, blockLen*sha256.Size)
	for block := range slices.Chunk(rest, blockLen) {
		joined = joined[:0]
		for i := range block {
			joined = append(joined, block[i].hash[:]...)
		}
		function.Write(joined)
		if len(block) == blockLen {
			state, _ := function.MarshalBinary() // SHA-256 returns no error
			h.saved = append(h.saved, state)
		}
	}
	return protocol.Hash(function.Sum(nil))
}
