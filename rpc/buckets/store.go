package buckets

import (
	"cmp"
	"hash/crc32"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/google/btree"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// deletedMax is how many deleted keys are remembered for watches, in addition to one for each key with entries.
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
	keys       *btree.BTreeG[string] // of items, in order
	lanes      [256]lane
	logged     int    // number of changes in all lanes
	revision   uint64 // begins with 1, because 0 selects everything
	deleted    int    // number of items without entries
	policies   map[policyCount]int
	remembered map[string]protocol.SharedDeleted // by bucket

	conflicts map[string]struct{} // the keys of all items that are conflicts
	partition Partition           // the last one
	down      map[peer.ID]absence // members that are down, and that this node still knows
	heard     time.Time           // the last message from a member that then went down
}

// lane has the changes of the buckets whose names have the same hash, so that watchers do not pay for other buckets.
// Unlike a table by name, lanes need no rule for forgetting a bucket that is empty but has a watcher.
type lane struct {
	log     []change      // ascending; a key is current only in its last change
	forgot  uint64        // deletions up to this revision are not remembered
	changed chan struct{} // closed at the next change; nil without a watcher
}

func (s *Store) lane(bucket string) *lane {
	return &s.lanes[crc32.ChecksumIEEE([]byte(bucket))%uint32(len(s.lanes))]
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
		items: map[string]*item{}, keys: btree.NewOrderedG[string](32), revision: 1, policies: map[policyCount]int{},
		remembered: map[string]protocol.SharedDeleted{}, conflicts: map[string]struct{}{}, down: map[peer.ID]absence{},
	}
}

// FullKey returns the key of an entry in the overlay. A bucket must not contain a slash.
func FullKey(bucket, key string) string { return bucket + "/" + key }

// Apply applies changes from the overlay.
func (s *Store) Apply(changes []protocol.StateChange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compact()
	for i := range changes {
		s.change(changes[i].Key, func(it *item) { it.apply(&changes[i]) })
	}
}

// change changes the entries of one key.
func (s *Store) change(key string, do func(*item)) {
	it := s.items[key]
	if it == nil {
		it = &item{}
		s.items[key] = it
		s.keys.ReplaceOrInsert(key)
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
	s.logged++
	l := s.lane(bucket)
	l.log = append(l.log, change{s.revision, key})
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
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

// compact removes changes that later ones have replaced, and forgets the oldest deletions, once there are many. It runs
// before a list of changes, so that a watcher can read all deletions of the list.
func (s *Store) compact() {
	if s.logged <= 2*(len(s.items)-s.deleted)+deletedMax {
		return
	}
	log := s.lastChanges("")
	for i := range s.lanes {
		s.lanes[i].log = nil
	}
	for _, c := range log {
		bucket, _, _ := strings.Cut(c.key, "/")
		l := s.lane(bucket)
		if s.deleted <= deletedMax/2 || s.items[c.key].policy() != "" {
			l.log = append(l.log, c)
			continue
		}
		delete(s.items, c.key)
		s.keys.Delete(c.key)
		s.deleted--
		l.forgot = c.revision
	}
	s.logged = len(s.items)
}

// lastChanges returns the last change of each key with a prefix, ascending.
func (s *Store) lastChanges(prefix string) (log []change) {
	s.keys.AscendGreaterOrEqual(prefix, func(key string) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		log = append(log, change{s.items[key].revision, key})
		return true
	})
	slices.SortFunc(log, func(a, b change) int { return cmp.Compare(a.revision, b.revision) })
	return log
}

// unread returns the changes that Since has to examine, and whether the watcher must begin again.
func (s *Store) unread(bucket, prefix string, p Position) (log []change, reset bool) {
	l := s.lane(bucket)
	if p.Revision == 0 || p.Since < l.forgot || p.Revision > s.revision {
		return s.lastChanges(FullKey(bucket, prefix)), true
	}
	return l.log[sort.Search(len(l.log), func(i int) bool { return l.log[i].revision > p.Revision }):], false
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
	log, reset := s.unread(bucket, prefix, p)
	out := Changes{Reset: reset}
	if out.Reset {
		p = Position{Since: s.revision}
	}
	p.Revision = s.revision
	size, last := 0, uint64(0)
	full := FullKey(bucket, prefix)
	for _, c := range log {
		it := s.items[c.key]
		if it == nil || it.revision != c.revision || !strings.HasPrefix(c.key, full) || p.Since >= c.revision && it.policy() == "" {
			continue
		}
		if limit > 0 && size >= limit {
			out.More = true
			break
		}
		out.Items = append(out.Items, it.show(bucket, c.key[len(bucket)+1:]))
		size += itemBytes + out.Items[len(out.Items)-1].size()
		last = c.revision
	}
	if out.More {
		p.Revision = last
	}
	out.Next = Position{p.Revision, max(p.Since, p.Revision)}
	slices.SortFunc(out.Items, func(a, b Item) int { return cmp.Compare(a.Key, b.Key) })
	return out
}

// Changed returns a channel that is closed at the next change of a bucket, and rarely at that of another one. Call it
// before Since, so that no change is missed.
func (s *Store) Changed(bucket string) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lane(bucket)
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}
