package protocol

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Limits of the replicated state. Both ends of a link enforce them.
const (
	MaxStateValue    = 64 << 10 // bytes of a value; a key has at most MaxName
	MaxStateEntries  = 1 << 16  // entries of one owner
	MaxStateReplicas = 1 << 16  // replicas in a StatePull or StateReplicas
	MaxStateOwner    = 6 << 20  // bytes of all entries of one owner, as StateSize counts them
	StateOverhead    = 256      // bytes of an entry in addition to key and value, as measured with package rpc/buckets
)

// StateSize returns what an entry counts in all limits, which is the memory that a node needs for it.
func StateSize(key, value string) int { return StateOverhead + len(key) + len(value) }

// StateEntry is an entry of the replicated state. It belongs to the node that wrote it, its owner.
type StateEntry struct {
	Key, Value string
	Version    uint64 // of the owner when it wrote the entry; each entry of an owner has another one
}

// StateHead is what an owner signs after each change of its entries. So other nodes can forward the entries, but not change them.
type StateHead struct {
	Incarnation uint64 // of the owner at this version
	Version     uint64
	Entries     Hash // HashEntries of all entries at this version
	Update      Hash // StateUpdate.Hash of the update that resulted in this version
	Proof       Proof
}

// Hash is a SHA-256 hash.
type Hash [sha256.Size]byte

// AppendHashes appends the hash of each entry to b.
func AppendHashes(b []byte, entries []StateEntry) []byte {
	text := make([]byte, 0, 512) // usually enough, and needs no allocation
	for i := range entries {
		e := &entries[i]
		text = binary.BigEndian.AppendUint64(text[:0], e.Version)
		text = append(appendKey(text, e.Key), e.Value...)
		sum := sha256.Sum256(text)
		b = append(b, sum[:]...)
	}
	return b
}

// HashEntries returns the hash of the hashes of entries, which must be in the order of their versions.
func HashEntries(entries []StateEntry) Hash { return sha256.Sum256(AppendHashes(nil, entries)) }

func appendKey(b []byte, key string) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(len(key))), key...)
}

// StateUpdate is a broadcast with the changes of one node, the origin.
type StateUpdate struct {
	Incarnation uint64 // of the origin
	After       uint64 // the version that the update follows
	Version     uint64 // the version that it results in
	Put         []StateEntry
	Delete      []string      // keys
	Shared      []SharedEntry // shared entries that the origin has written
	Entries     Hash          // StateHead.Entries of Version
	Proof       Proof         // of the StateHead; empty if the update has only shared entries
	Lanes       []Lane        // that the origin passes on
	WantsLane   string        // the origin asks for a spare lane, to add to this key
}

// IsOwned reports whether the update has changes that only the origin can make. It must sign them.
func (u *StateUpdate) IsOwned() bool { return u.Version != u.After || len(u.Put)+len(u.Delete) > 0 }

// Size returns the memory of the changes in bytes.
func (u *StateUpdate) Size() (bytes int) {
	for _, e := range u.Put {
		bytes += 40 + len(e.Key) + len(e.Value)
	}
	for _, key := range u.Delete {
		bytes += 16 + len(key)
	}
	for i := range u.Shared {
		bytes += u.Shared[i].Size()
	}
	return bytes + 48*len(u.Lanes) + len(u.WantsLane)
}

// Hash returns a hash of the changes of owned entries.
func (u *StateUpdate) Hash() Hash {
	b := binary.BigEndian.AppendUint64(nil, u.After)
	b = binary.BigEndian.AppendUint64(b, uint64(len(u.Put)))
	b = AppendHashes(b, u.Put)
	for _, key := range u.Delete {
		b = appendKey(b, key)
	}
	return sha256.Sum256(b)
}

// Head returns what the origin signs.
func (u *StateUpdate) Head() *StateHead {
	return &StateHead{Incarnation: u.Incarnation, Version: u.Version, Entries: u.Entries, Update: u.Hash(), Proof: u.Proof}
}

// StateDigest has a hash of all versions that the sender has. A receiver with another digest may lack something.
type StateDigest struct {
	Digest  uint64
	Changed bool   // the sender has just received changes from another peer, which the receiver may lack
	Group   string // the state group; empty: the entries that all nodes have
	Origin  Origin // zero in a group
}

// StatePull asks for everything that the sender lacks. The receiver replies with StateReplicas.
type StatePull struct {
	Versions []StateVersion
	Hashes   []uint64 // of the shared entries, one for each bucket; empty if there are none
	After    string   // StateReplicas.Next of the previous response
	Group    string   // the state group; empty: the entries that all nodes have
	Origin   Origin   // zero in a group
}

// StateVersion is the version of a replica. A node without a replica has version 0.
type StateVersion struct {
	Owner   peer.ID
	Version uint64
}

// StateReplicas is the response to StatePull.
type StateReplicas struct {
	Replicas []StateReplica
	More     bool // there is more: the receiver must pull again
	Shared   []SharedEntry
	Next     string // the key after which the shared entries continue in the next response; empty: there are no more
	Group    string // the state group; empty: the entries that all nodes have
	Syncing  bool   // the sender is new, and may lack entries itself
	Origin   Origin // zero in a group
}

// StateReplica makes an older replica current.
type StateReplica struct {
	Owner peer.ID
	Head  StateHead    // of the version after the change
	Base  uint64       // the version in the StatePull
	Kept  []uint64     // the versions of the entries up to Base that still exist, ascending; the others are deleted
	Put   []StateEntry // all entries after Base, in the order of their versions
}

func (StateUpdate) body()      {}
func (StateDigest) message()   {}
func (StatePull) message()     {}
func (StateReplicas) message() {}

// WriteState writes or deletes an entry of this node. The core replies with StateWritten.
type WriteState struct {
	Ref        uint64 // chosen by the layer above, and returned in StateWritten
	Key, Value string
	Delete     bool
}

func (WriteState) input() {}

// StateWritten is the response to WriteState.
type StateWritten struct {
	Ref uint64
	Err string // why the entry was refused; empty: it was written
	// Invalid is set if the write itself is wrong. Otherwise it was refused because of a limit.
	Invalid bool
}

// StateChanged has changes of the entries that this node shows, in their order.
type StateChanged struct{ Changes []StateChange }

// StateSynced reports once that the entries of this node are complete, including those of its state groups.
type StateSynced struct {
	First bool // for some of them, no other node had complete entries
}

// StateChange is one change of an entry.
type StateChange struct {
	Owner      peer.ID
	Key, Value string
	Deleted    bool // or the owner is down
}

// PublishState broadcasts an update. The core processes it itself.
type PublishState struct{ Update StateUpdate }

func (StateWritten) output() {}
func (StateChanged) output() {}
func (StateSynced) output()  {}
func (PublishState) output() {}
