package shared

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// futureMax is how far in the future a stamp can be. Without a limit, a member could write a stamp that no later one can exceed.
const futureMax = 100 * 365 * 24 * time.Hour

// horizon is what a copy can forget.
type horizon struct {
	old     uint64 // every change before it has reached all copies
	idle    uint64 // counts that have not changed since can be combined
	trusted bool   // there is evidence that the clock is right
}

// combineBefore returns the time before which counts are combined. Other copies take over a combined count, so a wrong clock must not create one.
func (h horizon) combineBefore() uint64 {
	if !h.trusted {
		return 0
	}
	return h.idle
}

// stampOf returns a time as a hybrid logical clock.
func stampOf(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) << 16 }

// isNear reports whether two stamps can be from the same moment on correct clocks.
func (s *Store) isNear(a, b uint64) bool { return max(a, b) <= stampAfter(min(a, b), s.cfg.skew()) }

// RememberAllUntil makes the Store forget no deletions and combine no counts until all clocks have passed a time,
// because copies from before a long stop can still arrive. The zero time ends that.
func (s *Store) RememberAllUntil(t time.Time) { s.pauseEnds = t.Add(s.cfg.skew()) }

// Wake ends what has expired, and forgets what is old enough. The other methods call it.
func (s *Store) Wake(now time.Time) {
	before := s.now
	if s.now = stampOf(now); !s.isNear(before, s.now) { // the clock was set, or the process was suspended
		s.steadySince, s.confirmed = s.now, false
	}
	at := now.Add(-s.cfg.RememberFor - s.cfg.skew() - s.cfg.forgetEvery()).Truncate(s.cfg.forgetEvery())
	h := horizon{old: stampOf(at), idle: stampOf(at.Add(-s.cfg.idleAfter())), trusted: s.confirmed || s.now >= stampAfter(s.steadySince, s.cfg.RememberFor)}
	if now.Before(s.pauseEnds) {
		h = horizon{}
	}
	moved := h != s.horizon
	s.horizon = h
	dropped := s.dropBefore
	s.dropBefore = stampOf(now.Add(-dropAfter).Truncate(dropEvery))
	if stampAfter(s.now, time.Second) < before {
		s.rewind(before)
	}
	s.wakeExpired(now)
	if s.dropBefore != dropped {
		s.dropEnded()
	}
	if !moved {
		return
	}
	for _, e := range s.find(func(e *entry) bool { return isOld(e, h) }) {
		s.set(e, *e)
	}
	for name := range maps.Keys(s.memory.deleted) { // any order: into a set; a bucket may no longer be full
		s.memory.unreported[name] = struct{}{}
	}
}

// find returns the entries that match, sorted by key.
func (s *Store) find(match func(*entry) bool) (found []*entry) {
	for b := range s.buckets {
		for _, e := range s.buckets[b].entries { // any order: sorted below
			if match(e) {
				found = append(found, e)
			}
		}
	}
	slices.SortFunc(found, func(a, b *entry) int { return strings.Compare(a.Key, b.Key) })
	return found
}

// confirmClock trusts the clock if another process has just read about the same time from its own. Only such a stamp has no counter.
func (s *Store) confirmClock(e *entry) {
	confirms := func(writer peer.ID, stamp uint64) bool {
		return uint16(stamp) == 0 && writer != s.self && writer != s.lanes.own.Writer && s.isNear(stamp, s.now)
	}
	s.confirmed = s.confirmed || slices.ContainsFunc(e.Versions, func(v version) bool { return confirms(v.Writer, v.Stamp) }) ||
		slices.ContainsFunc(e.Counts, func(c count) bool { return confirms(c.Writer, c.Changed) })
}

// rewind undoes what has expired too early, after the clock was set back. The next pull returns the values.
func (s *Store) rewind(before uint64) {
	returns := func(e *entry) bool { return isOver(e.CounterEnds(), before) && !isOver(e.CounterEnds(), s.now) }
	for _, old := range s.find(func(e *entry) bool {
		kept := withoutEarlyExpiry(*e, s.now)
		return returns(e) || hashOf(&kept) != hashOf(e)
	}) {
		s.set(old, withoutEarlyExpiry(*old, s.now))
		if returns(old) {
			s.changes = append(s.changes, s.get(old.Key))
		}
	}
}

// withoutEarlyExpiry returns an entry without the traces of everything that expires only after a time. A clock that was ahead has left them.
func withoutEarlyExpiry(e entry, after uint64) entry {
	if i := slices.IndexFunc(e.Versions, func(v version) bool { return v.Deleted && v.Expires > after }); i >= 0 {
		e.Versions = e.Versions[:i:i] // those that had lost against it must not win meanwhile
	}
	written := max(after, e.Cleared) // a write has replaced nothing after this time
	for i := range e.Versions {
		written = max(written, e.Versions[i].Stamp)
	}
	for _, r := range e.Replaced {
		written = max(written, r.Stamp)
	}
	e.Replaced = without(e.Replaced, func(r replaced) bool { return r.At > written })
	if len(e.Counts) == 0 && e.ClearedAt > max(after, e.Cleared) {
		e.Cleared, e.ClearedAt = 0, 0
	}
	return e
}

// endOf returns when a write expires. If a wrong clock has written the key before, its stamps no longer show the time.
func (s *Store) endOf(stamp uint64, keep time.Duration) uint64 {
	if !s.isNear(stamp, s.now) {
		stamp = s.now
	}
	return stampAfter(stamp, keep)
}
