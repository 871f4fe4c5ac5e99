package shared

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

// stampAfter returns the stamp some time after another one, or 0 if the time is 0.
func stampAfter(stamp uint64, d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return stamp + uint64(d.Milliseconds())<<16
}

// isOver reports whether something with this end has expired.
func isOver(end, now uint64) bool { return end > 0 && end <= now }

// expire returns an entry without the values that have expired. All nodes do this, each when its clock shows the time.
func expire(e entry, now uint64) entry {
	over := func(v version) bool { return !v.Deleted && isOver(v.Expires, now) }
	if !slices.ContainsFunc(e.Versions, over) {
		return e
	}
	all := e.Versions
	e.Versions = nil
	for _, v := range all {
		switch {
		case !over(v):
		case v.LastWins: // it becomes a deletion, because older values that other nodes have written must still lose
			v.Value, v.Deleted = "", true
		default:
			e.Replaced = joinReplaced(e.Replaced, []replaced{{Writer: v.Writer, Stamp: v.Stamp, At: v.Expires}})
			continue
		}
		e.Versions = append(e.Versions, v)
	}
	return e
}

// endCounter deletes the counts of an expired counter. Two nodes that do this at different times delete the same ones, and not the first additions of
// the other to the next counter.
func endCounter(e entry, end, at uint64) entry {
	e.Cleared, e.ClearedAt = max(e.Cleared, end), max(e.ClearedAt, at)
	if slices.ContainsFunc(e.Counts, func(c count) bool { return c.Expires > 0 && c.Changed > end }) { // its stamps are from the future
		for i := range e.Counts {
			e.Cleared = max(e.Cleared, e.Counts[i].Started)
		}
	}
	e.Counts = without(e.Counts, func(c count) bool { return c.Started <= e.Cleared })
	return e
}

// shown returns an entry as applications see it. The counts of an expired counter stay, because another node may have added to it, which
// this node does not know yet.
func (s *Store) shown(e *entry) *entry {
	if !isOver(e.CounterEnds(), s.now) {
		return e
	}
	hidden := *e
	hidden.Counts = nil
	return &hidden
}

// schedule sets the time at which the next part of an entry expires.
func (s *Store) schedule(e *entry) {
	next := uint64(0)
	soonest := func(end uint64) {
		if end > s.now && (next == 0 || end < next) {
			next = end
		}
	}
	for i := range e.Versions {
		if v := &e.Versions[i]; !v.Deleted {
			soonest(v.Expires)
		}
	}
	soonest(e.CounterEnds())
	t := s.timers[e.Key]
	if next == 0 {
		if t != nil {
			s.expiry.Set(t, time.Time{})
			delete(s.timers, e.Key)
		}
		return
	}
	if t == nil {
		t = &deadline.Timer[string]{Owner: e.Key}
		s.timers[e.Key] = t
	}
	s.expiry.Set(t, time.UnixMilli(int64((next-1)>>16)+1))
}

// Deadline returns when the next entry expires, or zero. Wake must be called then.
func (s *Store) Deadline() time.Time { return s.expiry.First() }

// wakeExpired ends everything that has expired.
func (s *Store) wakeExpired(now time.Time) {
	for t := s.expiry.Due(now); t != nil; t = s.expiry.Due(now) {
		e := s.get(t.Owner)
		s.set(e, *e)
		if isOver(e.CounterEnds(), s.now) {
			s.changes = append(s.changes, s.shown(e))
		}
	}
}
