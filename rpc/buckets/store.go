package buckets

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// deletedMax is how many deleted keys are remembered for watches.
const deletedMax = 4096

// Entry is one entry as applications see it.
type Entry struct {
	Owner   peer.ID
	Value   string // the media type, a zero byte and the data; empty for a counter
	Counter bool
	Sum     int64 // of a counter
	Expires int64 // in milliseconds since 1970; 0: never, or an owned entry
}

// size returns the size of the value in bytes. A counter has 64 bits.
func (e *Entry) size() int {
	if e.Counter {
		return 8
	}
	return len(e.Value)
}

// Item has all entries with the same key.
type Item struct {
	Key     string                    // without the bucket
	Entries []Entry                   // owned ones sorted by owner, leaders by turn, and others with the newest first; empty: the key was deleted
	Lost    []Entry                   // lww: values that have lost; one without a value is a deletion
	Seen    []protocol.SharedReplaced // siblings: what an application knows that has read the entries
}

// Position is how far a watcher has read. The zero Position is the beginning.
type Position struct {
	// Revision is that of the last change that the watcher has.
	Revision uint64
	// Since is the revision from which on the watcher must learn about deletions. It is higher than Revision while the watcher reads
	// everything in several parts, because it never had the keys that were deleted before.
	Since uint64
}

// Changes are the items that a watcher lacks.
type Changes struct {
	Next  Position // pass it to the next call of Since
	Reset bool     // the watcher must forget all keys that it has; Items and the next parts have everything
	More  bool     // there are more changes
	Items []Item
}

// Size returns the size of the keys and values of items in bytes.
func Size(items []Item) (n int) {
	for _, it := range items {
		n += it.size()
	}
	return n
}

func (it *Item) size() int {
	n := len(it.Key)
	for _, list := range [][]Entry{it.Entries, it.Lost} {
		for _, e := range list {
			n += len(it.Key) + e.size()
		}
	}
	return n
}

// Store has all entries that this node shows. It is safe for concurrent use.
type Store struct {
	mu         sync.RWMutex // guards the rest
	items      map[string]*item
	log        []change      // ascending; a key is current only in its last change
	revision   uint64        // begins with 1, because 0 selects everything
	deleted    int           // number of items without entries
	forgot     uint64        // deletions up to this revision are not remembered
	changed    chan struct{} // closed at the next change
	policies   map[policyCount]int
	remembered map[string]protocol.SharedDeleted // by bucket

	conflicts map[string]struct{} // the keys of all items that are conflicts
	partition Partition           // the last one
	down      map[peer.ID]absence // members that are down, and that this node still knows
	heard     time.Time           // the last message from a member that then went down
}

type item struct {
	entries  []Entry               // owned ones
	shared   *protocol.SharedEntry // nil: none
	revision uint64
}

// policy returns an empty string if there is no entry.
func (it *item) policy() Policy {
	if it.shared != nil {
		if p := policyOf(it.shared); p != "" {
			return p
		}
	}
	if len(it.entries) > 0 {
		return Owned
	}
	return ""
}

func (it *item) show(bucket, key string) Item {
	switch {
	case bucket == LeaderBucket:
		return Item{Key: key, Entries: inTurn(it.entries)}
	case it.shared == nil:
		return Item{Key: key, Entries: it.entries}
	}
	out := Item{Key: key}
	out.showShared(it.shared)
	out.Entries = append(out.Entries, it.entries...)
	return out
}

type change struct {
	revision uint64
	key      string
}

// NewStore returns an empty Store.
func NewStore() *Store {
	return &Store{
		items: map[string]*item{}, revision: 1, changed: make(chan struct{}), policies: map[policyCount]int{},
		remembered: map[string]protocol.SharedDeleted{}, conflicts: map[string]struct{}{}, down: map[peer.ID]absence{},
	}
}

// FullKey returns the key of an entry in the overlay. A bucket must not contain a slash.
func FullKey(bucket, key string) string { return bucket + "/" + key }

// Apply applies changes from the overlay.
func (s *Store) Apply(changes []protocol.StateChange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range changes {
		s.change(changes[i].Key, func(it *item) { it.apply(&changes[i]) })
	}
	s.finish()
}

// finish ends a list of changes.
func (s *Store) finish() {
	if len(s.log) > 2*len(s.items)+deletedMax {
		s.compact()
	}
	close(s.changed)
	s.changed = make(chan struct{})
}

// change changes the entries of one key.
func (s *Store) change(key string, do func(*item)) {
	it := s.items[key]
	if it == nil {
		it = &item{}
		s.items[key] = it
		s.deleted++
	}
	bucket, _, _ := strings.Cut(key, "/")
	count := func(by int) {
		p := policyCount{bucket, it.policy()}
		if p.policy == "" {
			s.deleted += by
		} else if s.policies[p] += by; s.policies[p] == 0 {
			delete(s.policies, p)
		}
	}
	count(-1)
	do(it)
	count(1)
	if isConflict(it.shared) {
		s.conflicts[key] = struct{}{}
	} else {
		delete(s.conflicts, key)
	}
	s.revision++
	it.revision = s.revision
	s.log = append(s.log, change{s.revision, key})
}

func (it *item) apply(ch *protocol.StateChange) {
	entries := slices.Clone(it.entries) // readers have the old list
	at, exists := slices.BinarySearchFunc(entries, ch.Owner, func(e Entry, id peer.ID) int { return e.Owner.Compare(id) })
	switch {
	case ch.Deleted && exists:
		entries = slices.Delete(entries, at, at+1)
	case ch.Deleted:
	case exists:
		entries[at].Value = ch.Value
	default:
		entries = slices.Insert(entries, at, Entry{Owner: ch.Owner, Value: ch.Value})
	}
	it.entries = entries
}

// compact removes changes that later ones have replaced, and forgets the oldest deletions.
func (s *Store) compact() {
	s.log = slices.DeleteFunc(s.log, func(c change) bool {
		it := s.items[c.key]
		if it == nil || it.revision != c.revision {
			return true
		}
		if it.policy() != "" || s.deleted <= deletedMax/2 {
			return false
		}
		delete(s.items, c.key)
		s.deleted--
		s.forgot = c.revision
		return true
	})
}

// Get returns all entries with a key. The caller must not change them.
func (s *Store) Get(bucket, key string) Item {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if it := s.items[FullKey(bucket, key)]; it != nil {
		return it.show(bucket, key)
	}
	return Item{Key: key}
}

// Revision returns the revision of the last change of a key, or 0 if the store does not know the key.
func (s *Store) Revision(bucket, key string) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if it := s.items[FullKey(bucket, key)]; it != nil {
		return it.revision
	}
	return 0
}

// Since returns what has changed in a bucket after a position, for keys with a prefix. It ends with the item that exceeds the limit in
// bytes. A limit of 0 has no effect.
func (s *Store) Since(bucket, prefix string, p Position, limit int) Changes {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := Changes{Reset: p.Revision == 0 || p.Since < s.forgot || p.Revision > s.revision}
	if out.Reset {
		p = Position{Since: s.revision}
	}
	from, _ := slices.BinarySearchFunc(s.log, p.Revision+1, func(c change, r uint64) int { return cmp.Compare(c.revision, r) })
	p.Revision = s.revision
	size, last := 0, uint64(0)
	full := FullKey(bucket, prefix)
	for _, c := range s.log[from:] {
		it := s.items[c.key]
		if it == nil || it.revision != c.revision || !strings.HasPrefix(c.key, full) || p.Since >= c.revision && it.policy() == "" {
			continue
		}
		if limit > 0 && size >= limit {
			out.More = true
			break
		}
		out.Items = append(out.Items, it.show(bucket, c.key[len(bucket)+1:]))
		size += out.Items[len(out.Items)-1].size()
		last = c.revision
	}
	if out.More {
		p.Revision = last
	}
	out.Next = Position{p.Revision, max(p.Since, p.Revision)}
	slices.SortFunc(out.Items, func(a, b Item) int { return cmp.Compare(a.Key, b.Key) })
	return out
}

// Changed returns a channel that is closed at the next change. Call it before Since, so that no change is missed.
func (s *Store) Changed() <-chan struct{} {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.changed
}
