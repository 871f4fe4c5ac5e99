package shared

import (
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/deadline"
	"github.com/starlingmesh/starling/internal/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Store has a copy of all shared entries. It is not safe for concurrent use.
type Store struct {
	cfg  Config
	self peer.ID

	buckets [protocol.Buckets]bucket // by the hash of the key; nodes compare them
	digest  uint64                   // of all buckets
	bytes   int
	len     int
	added   map[uint32]int // bytes that the writes of each user of this machine have added
	changes []*entry       // that applications have not seen yet

	sharing []*Store // see ShareLimit

	expiry deadline.Queue[string]             // of keys
	timers map[string]*deadline.Timer[string] // in expiry, by key

	now  uint64 // the present time as a stamp
	old  uint64 // every change before it has reached all copies
	idle uint64 // counts that have not changed since are combined
}

type bucket struct {
	entries map[string]*entry
	hash    uint64
}

// New returns an empty Store. It panics if the configuration is invalid.
func New(cfg Config, self peer.ID) *Store {
	if err := cfg.Validate(); err != nil {
		panic(err.Error())
	}
	return &Store{cfg: cfg, self: self, timers: map[string]*deadline.Timer[string]{}, added: map[uint32]int{}}
}

// ShareLimit makes the entries of two Stores count in the limits of both.
func (s *Store) ShareLimit(other *Store) {
	s.sharing, other.sharing = append(s.sharing, other), append(other.sharing, s)
}

// used returns the bytes that count in the limit.
func (s *Store) used() int {
	bytes := s.bytes
	for _, other := range s.sharing {
		bytes += other.bytes
	}
	return bytes
}

// stampOf returns a time as a hybrid logical clock.
func stampOf(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) << 16 }

// Wake ends what has expired, and forgets what is old enough. The other methods call it.
func (s *Store) Wake(now time.Time) {
	s.now = stampOf(now)
	s.wakeExpired(now)
	at := now.Add(-s.cfg.RememberFor - s.cfg.skew() - s.cfg.forgetEvery()).Truncate(s.cfg.forgetEvery())
	if s.old == stampOf(at) {
		return
	}
	s.old, s.idle = stampOf(at), stampOf(at.Add(-s.cfg.idleAfter()))
	var old []string
	for b := range s.buckets {
		for key, e := range s.buckets[b].entries { // any order: sorted below
			if isOld(e, s.old, s.idle) {
				old = append(old, key)
			}
		}
	}
	slices.Sort(old)
	for _, key := range old {
		e := s.get(key)
		s.set(e, *e)
	}
}

// get returns the entry with a key, or nil.
func (s *Store) get(key string) *entry { return s.buckets[bucketOf(key)].entries[key] }

func bucketOf(key string) uint8 { return uint8(rendezvous.Rank(key) >> 56) }

// set replaces an entry. It reports whether anything has changed.
func (s *Store) set(old *entry, e entry) bool {
	e = tidy(expire(e, s.now), s.old, s.idle)
	b := &s.buckets[bucketOf(e.Key)]
	var before, after uint64
	if old != nil {
		before = hashOf(old)
		s.bytes -= old.Size()
		s.len--
	} else {
		old = &entry{}
	}
	if isEmpty(&e) {
		delete(b.entries, e.Key)
	} else {
		if b.entries == nil {
			b.entries = map[string]*entry{}
		}
		b.entries[e.Key] = &e
		after = hashOf(&e)
		s.bytes += e.Size()
		s.len++
	}
	b.hash += after - before
	s.digest += after - before
	s.schedule(&e)
	if !showsSame(old, &e) {
		s.changes = append(s.changes, s.shown(&e))
	}
	return after != before
}

// Len returns the number of entries, including deleted ones that are still remembered.
func (s *Store) Len() int { return s.len }

// Bytes returns the memory of all entries.
func (s *Store) Bytes() int { return s.bytes }

// Digest returns a hash of all entries. It is 0 if there are none.
func (s *Store) Digest() uint64 { return s.digest }

// All returns all entries, including deleted ones that are still remembered, in any order.
func (s *Store) All() []*protocol.SharedEntry {
	all := make([]*entry, 0, s.len)
	for b := range s.buckets {
		all = slices.AppendSeq(all, maps.Values(s.buckets[b].entries)) // any order: the caller knows that there is none
	}
	return all
}

// Changes returns the entries that have changed for applications since the last call.
func (s *Store) Changes() []*protocol.SharedEntry {
	changes := s.changes
	s.changes = nil
	return changes
}

// Reasons for which Write refuses an entry, for the application.
const (
	RefusedKey      = "the key is empty, longer than 255 bytes or not valid UTF-8"
	RefusedValue    = "the value is larger than 64 KiB"
	RefusedSeen     = "the context is not from a response of this cluster"
	RefusedSiblings = "the key already has 16 values that were written at the same time; read them, and write one value with the context of this response"
	RefusedSum      = "the counter would be out of range"
	RefusedCounts   = "too many processes have added to this counter within the last days; use several keys"
	RefusedFull     = "the shared entries have reached the limit of this node, or those of one user; delete some of them, and note that a deleted entry needs some memory for 3 days"
)

// Write writes an entry. It returns the reason if it refuses to, and then the write has no effect.
func (s *Store) Write(now time.Time, w *protocol.WriteShared) (refused string) {
	s.Wake(now)
	switch {
	case w.Key == "" || len(w.Key) > protocol.MaxName || !utf8.ValidString(w.Key):
		return RefusedKey
	case len(w.Value) > protocol.MaxStateValue:
		return RefusedValue
	case newest(&entry{Replaced: w.Seen}) > stampOf(now.Add(s.cfg.skew())):
		return RefusedSeen
	}
	old := s.get(w.Key)
	e := entry{Key: w.Key}
	if old != nil {
		e = *old
	}
	stamp := max(s.now, newest(&e)+1)
	if w.Op == protocol.SharedAdd {
		if end := e.CounterEnds(); isOver(end, s.now) { // another counter begins
			stamp = max(stamp, end+1) // a count that begins at the end would belong to the old counter
			e = endCounter(e, end, stamp)
		}
		since := s.now - min(s.now, uint64(s.cfg.idleAfter().Milliseconds())<<16)
		var ok bool
		if e.Counts, ok = add(e.Counts, count{Writer: s.self, Started: stamp, Changed: stamp, Sum: w.Add, Expires: stampAfter(stamp, w.Keep)}, since); !ok {
			return RefusedSum
		}
		if sum, exact := protocol.SumOf(e.Counts); !exact && (sum > 0) == (w.Add > 0) { // an addition toward the range is allowed
			return RefusedSum
		}
	} else {
		s.replace(&e, w, stamp)
	}
	switch {
	case len(e.Versions) > protocol.MaxSharedVersions:
		return RefusedSiblings
	case len(e.Counts) > protocol.MaxSharedCounts:
		return RefusedCounts
	case !s.fits(old, &e, s.limit(w.Op)), !s.leavesRoom(old, &e, w):
		return RefusedFull
	}
	before := s.bytes
	s.set(old, e)
	if s.added[w.User] += s.bytes - before; s.added[w.User] <= 0 {
		delete(s.added, w.User)
	}
	return ""
}

// replace carries out a write of a value or a deletion.
func (s *Store) replace(e *entry, w *protocol.WriteShared, stamp uint64) {
	seen := slices.Clone(w.Seen)
	if w.Seen == nil {
		seen = e.Seen()
	}
	for _, r := range seen {
		stamp = max(stamp, r.Stamp+1, r.At+1)
	}
	for i := range seen {
		if seen[i].At == 0 {
			seen[i].At = stamp
		}
	}
	seen = joinReplaced(nil, seen)
	e.Replaced = joinReplaced(e.Replaced, seen)
	e.Versions = without(e.Versions, func(v version) bool { return isReplaced(seen, &v) })
	if w.Op == protocol.SharedRemove {
		e.Cleared = stamp
		return
	}
	v := version{Writer: s.self, Stamp: stamp, Value: w.Value, LastWins: w.Op != protocol.SharedMerge, Deleted: w.Op == protocol.SharedDelete, Expires: stampAfter(stamp, w.Keep)}
	e.Versions = slices.Concat([]version{v}, e.Versions)
}

// limit returns the limit for a write. A deletion needs memory too, and must be possible when the memory is full.
func (s *Store) limit(op protocol.SharedOp) int {
	if op == protocol.SharedDelete || op == protocol.SharedRemove {
		return s.cfg.MergedBytes()
	}
	return s.cfg.Bytes
}

func (s *Store) fits(old, e *entry, limit int) bool {
	grows := growth(old, e)
	return grows <= 0 || s.used()+grows <= limit
}

// growth returns how many bytes more an entry needs than the old one, which can be nil.
func growth(old, e *entry) int {
	if old == nil {
		return e.Size()
	}
	return e.Size() - old.Size()
}

// leavesRoom reports whether the user of a write then has at most seven eighths of what the others have left. Otherwise one user could keep
// all others from writing. Small entries need a little more memory when they are deleted, which is possible nevertheless.
func (s *Store) leavesRoom(old, e *entry, w *protocol.WriteShared) bool {
	limit := s.cfg.Bytes
	if old != nil && s.limit(w.Op) > limit {
		limit += limit / 8
	}
	grows, own := growth(old, e), min(s.added[w.User], s.bytes)
	for _, other := range s.sharing {
		own += min(other.added[w.User], other.bytes)
	}
	return grows <= 0 || own+grows <= (limit-(s.used()-own))*7/8
}

// Update returns what other nodes need to know about a write of this node. From the counts, it has only the one that this node has changed
// last. A new node that has not pulled yet would combine an older one, and lose the counts of other processes that belong to the same sum.
func (s *Store) Update(key string) (e protocol.SharedEntry, ok bool) {
	old := s.get(key)
	if old == nil {
		return e, false
	}
	e = *old
	last := uint64(0)
	for _, c := range e.Counts {
		if c.Writer == s.self {
			last = max(last, c.Changed)
		}
	}
	e.Counts = without(e.Counts, func(c count) bool { return c.Writer != s.self || c.Changed != last })
	return e, true
}

// Reasons for which Merge ignores an entry. They are labels of a metric.
const (
	WhyMalformed = "shared_malformed" // a list is not in order, or a list, key or value is too large
	WhyClock     = "shared_clock"     // the clock of this node, or of a writer, is wrong by hours
	WhyFull      = "shared_full"      // Bytes is reached
)

// Merge adds what another node knows about an entry. It reports whether this was new, and why not if there is a problem.
func (s *Store) Merge(now time.Time, in *protocol.SharedEntry) (changed bool, why string) {
	s.Wake(now)
	if !isValid(in) {
		return false, WhyMalformed
	}
	if newest(in) > stampOf(now.Add(s.cfg.skew())) {
		return false, WhyClock
	}
	old, e := s.get(in.Key), *in
	if old != nil {
		e = join(old, in)
	}
	if len(e.Counts) > protocol.MaxSharedCounts {
		return false, WhyMalformed // memory would not help
	}
	if !s.fits(old, &e, s.cfg.MergedBytes()) {
		return false, WhyFull
	}
	return s.set(old, e), ""
}

func isValid(e *entry) bool {
	for i := range e.Versions {
		if v := &e.Versions[i]; v.Stamp == 0 || len(v.Value) > protocol.MaxStateValue || i > 0 && newestFirst(e.Versions[i-1], *v) >= 0 {
			return false
		}
	}
	for i, c := range e.Counts {
		if c.Started == 0 || c.Changed < c.Started || i > 0 && compareCounts(e.Counts[i-1], c) >= 0 {
			return false
		}
	}
	return e.Key != "" && len(e.Key) <= protocol.MaxName &&
		slices.IsSortedFunc(e.Replaced, func(a, b replaced) int { return a.Writer.Compare(b.Writer) })
}

// Hashes returns the hash of each bucket, or nil if there are no entries.
func (s *Store) Hashes() []uint64 {
	if s.len == 0 {
		return nil
	}
	hashes := make([]uint64, len(s.buckets))
	for b := range s.buckets {
		hashes[b] = s.buckets[b].hash
	}
	return hashes
}

// Differs reports whether another node has other hashes.
func (s *Store) Differs(hashes []uint64) bool {
	var digest uint64
	for _, h := range hashes {
		digest += h
	}
	return digest != s.digest
}

// Missing returns the entries of the buckets in which another node has other hashes. It ends when it has a number of bytes. next is
// the key after which to continue, or empty.
func (s *Store) Missing(hashes []uint64, after string, bytes int) (entries []protocol.SharedEntry, next string) {
	first := 0
	if after != "" {
		first = int(bucketOf(after))
	}
	for b := first; b < len(s.buckets); b++ {
		if len(hashes) == len(s.buckets) && hashes[b] == s.buckets[b].hash {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(s.buckets[b].entries)) {
			if b == first && key <= after {
				continue
			}
			if bytes <= 0 {
				return entries, next
			}
			e := s.buckets[b].entries[key]
			entries, next = append(entries, *e), key
			bytes -= e.Size()
		}
	}
	return entries, ""
}
