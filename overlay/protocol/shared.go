package protocol

import (
	"math"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Limits of a shared entry.
const (
	MaxSharedVersions = 16      // values that no write has replaced; older ones are dropped
	MaxSharedReplaced = 256     // writers whose values were replaced; those that were replaced first become one element
	MaxSharedCounts   = 1 << 15 // processes that have counted
	MaxLanes          = 256     // in an update
)

// OwnBucket has the entries that the sidecars write for themselves. Users see them nowhere.
const OwnBucket = "starling.recovery"

// IsOwnKey reports whether a key belongs to OwnBucket.
func IsOwnKey(key string) bool { return strings.HasPrefix(key, OwnBucket+"/") }

// SharedEntry is an entry of the replicated state that belongs to no node and outlives its writers. It has either values or counts.
// Package state/shared explains it. All times are hybrid logical clocks: milliseconds since 1970 in the upper 48 bits, and a counter.
type SharedEntry struct {
	Key      string
	Versions []SharedVersion  // the values that no write has replaced, the newest first
	Replaced []SharedReplaced // what was replaced, sorted by writer
	Counts   []SharedCount    // sorted by writer and start
	Cleared  uint64           // all counts that began up to this time were deleted
	// ClearedAt is when a node noticed that the counter had expired at Cleared. 0: it was deleted then.
	ClearedAt uint64
}

// SharedVersion is a value of a shared entry.
type SharedVersion struct {
	Writer   peer.ID
	Stamp    uint64 // when it was written; a writer never uses the same one twice for a key
	Value    string
	LastWins bool   // older values have lost, and disappear after some days
	Deleted  bool   // the writer deleted the entry, or it has expired
	Expires  uint64 // when the value ends; 0: never
}

// Written returns the time at which the value was written, by the clock of its writer.
func (v *SharedVersion) Written() time.Time { return time.UnixMilli(int64(v.Stamp >> 16)) }

// SharedReplaced means that all values of one writer up to one time are known. They were replaced unless they are in Versions.
type SharedReplaced struct {
	Writer peer.ID
	Stamp  uint64
	At     uint64 // when the last one was replaced; 0 in WriteShared.Seen: not yet
}

// Lane is the right to continue the counts of a writer. One process has it at a time.
type Lane struct {
	Writer     peer.ID
	Generation uint16  // how many processes have counted in it before
	Moves      uint64  // how often it was passed on
	To         peer.ID // the process that gets it
}

// SharedCount is what the processes of one lane have counted. The zero writer has the counts of earlier lanes.
type SharedCount struct {
	Writer           peer.ID
	Started, Changed uint64 // when it counted first, and last
	Sum              int64
	Expires          uint64 // the counter ends at the latest of these times; 0: none
}

// What the parts of a shared entry count in addition to keys and values, in bytes. This is the memory that a node needs for them, as measured
// with package rpc/buckets.
const (
	entryBytes    = 240
	versionBytes  = 56
	expiryBytes   = 112 // of an entry that expires
	replacedBytes = 48
	countBytes    = 64
)

// Size returns what the entry counts in all limits, in bytes.
func (e *SharedEntry) Size() int {
	size := entryBytes + len(e.Key) + replacedBytes*len(e.Replaced) + countBytes*len(e.Counts)
	expires := e.CounterEnds() > 0
	for i := range e.Versions {
		size += versionBytes + len(e.Versions[i].Value)
		expires = expires || e.Versions[i].Expires > 0
	}
	if expires {
		size += expiryBytes
	}
	return size
}

// SumOf returns the sum of counts. If it does not fit into an int64, SumOf returns the nearest number that does, and false. That can happen although each
// node refuses such an addition, because nodes add at the same time.
func SumOf(counts []SharedCount) (sum int64, exact bool) {
	wraps := 0
	for i := range counts {
		n := counts[i].Sum
		switch next := sum + n; {
		case n > 0 && next < sum:
			wraps++
		case n < 0 && next > sum:
			wraps--
		}
		sum += n
	}
	switch {
	case wraps > 0:
		return math.MaxInt64, false
	case wraps < 0:
		return math.MinInt64, false
	default:
		return sum, true
	}
}

// CounterEnds returns when the counter expires, or 0 if it does not.
func (e *SharedEntry) CounterEnds() (end uint64) {
	for i := range e.Counts {
		end = max(end, e.Counts[i].Expires)
	}
	return end
}

// Seen returns what an application knows that has read the entry, for WriteShared.
func (e *SharedEntry) Seen() []SharedReplaced {
	seen := make([]SharedReplaced, 0, len(e.Versions)+len(e.Replaced))
	for i := range e.Versions {
		seen = append(seen, SharedReplaced{Writer: e.Versions[i].Writer, Stamp: e.Versions[i].Stamp})
	}
	return append(seen, e.Replaced...)
}

// SharedOp is what WriteShared does.
type SharedOp uint8

// Operations on shared entries.
const (
	SharedPut     SharedOp = iota // lww: replace all values by one; the newest of concurrent writes wins
	SharedDelete                  // lww: replace all values by a deletion, which can win too
	SharedMerge                   // siblings: replace the values in Seen by one; others stay
	SharedRemove                  // siblings, counters: remove the values in Seen, and the counter
	SharedAdd                     // counters: add to the sum
	SharedRestore                 // counters: merge Counts into the counter
)

// RefusedRestored is StateWritten.Err for a SharedRestore that has nothing to do.
const RefusedRestored = "the counter already has the saved counts"

// WriteShared writes a shared entry. The core replies with StateWritten.
type WriteShared struct {
	Ref        uint64 // chosen by the layer above, and returned in StateWritten
	Op         SharedOp
	Key, Value string
	Seen       []SharedReplaced // what the application has read; nil: everything that this node has
	Add        int64
	Counts     []SharedCount // all counts of a saved entry
	Keep       time.Duration // the entry expires this time after the write; 0: never, or with SharedAdd: as before
	User       uint32        // of the application; one user cannot use all the memory
}

// CountBytes returns the size of Counts, for the limits of writes.
func (w *WriteShared) CountBytes() int { return countBytes * len(w.Counts) }

// SharedChanged has the present contents of shared entries that have changed. An entry without values and counts was deleted. The entries
// never change.
type SharedChanged struct {
	Entries []*SharedEntry
	Deleted []SharedDeleted // the buckets for which this has changed
}

// SharedDeleted describes the deleted and expired keys of a bucket that a node still remembers.
type SharedDeleted struct {
	Bucket      string
	Keys, Bytes int
	Full        bool // the bucket accepts no new keys because of them
}

// CopyShared asks for all shared entries. The core replies with SharedCopied.
type CopyShared struct{}

// SharedCopied has all shared entries, including deleted ones that are still remembered. They have no order, and never change.
type SharedCopied struct {
	Entries []*SharedEntry
	Digest  uint64 // equal entries have the same
	Origin  Origin
	HasMet  bool // this process has had a peer
}

// MergeShared adds shared entries that were copied earlier, as if another node had sent them.
type MergeShared struct{ Entries []SharedEntry }

func (WriteShared) input()    {}
func (CopyShared) input()     {}
func (MergeShared) input()    {}
func (SharedChanged) output() {}
func (SharedCopied) output()  {}
