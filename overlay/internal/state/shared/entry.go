package shared

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Entries and their lists never change after they were stored, because applications read them. All functions return new ones.
type (
	entry    = protocol.SharedEntry
	version  = protocol.SharedVersion
	replaced = protocol.SharedReplaced
	count    = protocol.SharedCount
)

// join returns everything that two copies of an entry know.
func join(a, b *entry) entry {
	e := entry{Key: a.Key, Cleared: max(a.Cleared, b.Cleared), ClearedAt: max(a.ClearedAt, b.ClearedAt), Counts: joinCounts(a.Counts, b.Counts), Replaced: joinReplaced(a.Replaced, b.Replaced)}
	var unnamed []version // a node that knows no floor drops them only if their writers are named
	take := func(v *version, other *entry) {
		switch {
		case isReplaced(other.Replaced, v):
		case isBelowFloor(other.Replaced, v):
			unnamed = append(unnamed, *v)
		default:
			e.Versions = append(e.Versions, *v)
		}
	}
	for i := range a.Versions {
		if v := &a.Versions[i]; has(b, v) {
			e.Versions = append(e.Versions, *v)
		} else {
			take(v, b)
		}
	}
	for i := range b.Versions {
		if v := &b.Versions[i]; !has(a, v) {
			take(v, a)
		}
	}
	slices.SortFunc(e.Versions, newestFirst)
	noteReplaced(&e, unnamed)
	return e
}

// noteReplaced records that values which are no longer in an entry must not return.
func noteReplaced(e *entry, values []version) {
	for i := range values {
		e.Replaced = joinReplaced(e.Replaced, []replaced{{Writer: values[i].Writer, Stamp: values[i].Stamp, At: newest(e)}})
	}
}

func newestFirst(a, b version) int {
	return cmp.Or(cmp.Compare(b.Stamp, a.Stamp), b.Writer.Compare(a.Writer))
}

func has(e *entry, v *version) bool {
	return slices.ContainsFunc(e.Versions, func(o version) bool { return o.Writer == v.Writer && o.Stamp == v.Stamp })
}

// isReplaced reports whether a value that is not in a copy was replaced there. Nodes send all their values of an entry. So a copy that knows
// one value of a writer knows the earlier ones too.
func isReplaced(all []replaced, v *version) bool {
	i, found := slices.BinarySearchFunc(all, v.Writer, func(r replaced, id peer.ID) int { return r.Writer.Compare(id) })
	return found && v.Stamp <= all[i].Stamp
}

// floor is the writer in Replaced that stands for all writers that did not fit into the list. It is the lowest valid ID.
var floor = peer.ID{peer.IDLen - 1: 1}

// isBelowFloor reports whether a value that is not in a copy is as old as one whose writer did not fit into the list there.
func isBelowFloor(all []replaced, v *version) bool {
	return len(all) > 0 && all[0].Writer == floor && v.Stamp <= all[0].Stamp
}

// shorten moves the writers whose values were replaced first into the floor. Nodes that know no floor keep the same list: it has the latest
// times, and of equal ones the lowest IDs.
func shorten(all []replaced) []replaced {
	if len(all) <= protocol.MaxSharedReplaced {
		return all
	}
	rest := replaced{Writer: floor}
	if all[0].Writer == floor {
		rest, all = all[0], all[1:]
	}
	byTime := slices.SortedFunc(slices.Values(all), func(a, b replaced) int { return cmp.Or(cmp.Compare(b.At, a.At), a.Writer.Compare(b.Writer)) })
	for _, r := range byTime[protocol.MaxSharedReplaced-1:] {
		rest.Stamp, rest.At = max(rest.Stamp, r.Stamp), max(rest.At, r.At)
	}
	return joinReplaced(byTime[:protocol.MaxSharedReplaced-1], []replaced{rest})
}

func joinReplaced(a, b []replaced) []replaced {
	if len(b) == 0 {
		return a
	}
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(a, b replaced) int { return a.Writer.Compare(b.Writer) })
	out := all[:0]
	for _, r := range all {
		if last := len(out) - 1; last >= 0 && out[last].Writer == r.Writer {
			out[last].Stamp, out[last].At = max(out[last].Stamp, r.Stamp), max(out[last].At, r.At)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// tidy returns an entry without the parts that no copy needs any more. All copies have received every change before old. What it
// removes depends only on the entry and the horizon, so that copies stay equal.
func tidy(e entry, h horizon) entry {
	old := h.old
	// Values that have lost are kept for a while, so that their writers see them. An old deletion goes with them.
	if i := slices.IndexFunc(e.Versions, func(v version) bool { return v.LastWins && v.Stamp < old }); i >= 0 {
		if v := &e.Versions[i]; !v.Deleted || v.Expires >= old {
			i++
		}
		e.Versions = e.Versions[:i:i]
	}
	if n := protocol.MaxSharedVersions; len(e.Versions) > n {
		noteReplaced(&e, e.Versions[n:])
		e.Versions = e.Versions[:n:n]
	}
	e.Replaced = shorten(without(e.Replaced, func(r replaced) bool { return r.At < old }))
	if end := e.CounterEnds(); end > 0 && end < old {
		e = endCounter(e, end, end+old-h.idle) // remembered a little longer, because the clocks of other nodes can be behind
	}
	e.Counts = tidyCounts(e.Counts, e.Cleared, h.combineBefore())
	if max(e.Cleared, e.ClearedAt) < old {
		e.Cleared, e.ClearedAt = 0, 0
	}
	return e
}

// isOld reports whether tidy removes a part because of its age. It is fast, because it runs for all entries at once.
func isOld(e *entry, h horizon) bool {
	old, idle := h.old, h.combineBefore()
	for i := range e.Versions {
		if v := &e.Versions[i]; v.LastWins && v.Stamp < old && (v.Deleted && v.Expires < old || i < len(e.Versions)-1) {
			return true
		}
	}
	for i := range e.Replaced {
		if e.Replaced[i].At < old {
			return true
		}
	}
	for i := range e.Counts {
		if c := &e.Counts[i]; c.Changed < idle && !c.Writer.IsZero() {
			return true
		}
	}
	end := e.CounterEnds()
	return e.Cleared > 0 && max(e.Cleared, e.ClearedAt) < old || end > 0 && end < old
}

// without returns a list without some elements.
func without[T any](list []T, drop func(T) bool) []T {
	if !slices.ContainsFunc(list, drop) {
		return list
	}
	var out []T
	for _, x := range list {
		if !drop(x) {
			out = append(out, x)
		}
	}
	return out
}

func isEmpty(e *entry) bool {
	return len(e.Versions) == 0 && len(e.Replaced) == 0 && len(e.Counts) == 0 && e.Cleared == 0
}

// showsSame reports whether applications see the same in two entries.
func showsSame(a, b *entry) bool {
	same := func(a, b version) bool { return a.Writer == b.Writer && a.Stamp == b.Stamp && a.Deleted == b.Deleted }
	return slices.EqualFunc(a.Versions, b.Versions, same) && slices.Equal(a.Counts, b.Counts)
}

// newest returns the highest time stamp in an entry.
func newest(e *entry) uint64 {
	at := max(e.Cleared, e.ClearedAt)
	for i := range e.Versions {
		at = max(at, e.Versions[i].Stamp)
	}
	for _, r := range e.Replaced {
		at = max(at, r.Stamp, r.At)
	}
	for _, c := range e.Counts {
		at = max(at, c.Changed)
	}
	return at
}

// hashOf returns a hash of everything in an entry. A writer and a stamp identify a value.
func hashOf(e *entry) uint64 {
	h := rendezvous.Rank(e.Key)
	mix := func(id peer.ID, numbers ...uint64) {
		h = rendezvous.Spread(h + binary.BigEndian.Uint64(id[:8]))
		h = rendezvous.Spread(h + binary.BigEndian.Uint64(id[8:]))
		for _, n := range numbers {
			h = rendezvous.Spread(h + n)
		}
	}
	mix(peer.ID{}, e.Cleared+e.ClearedAt, uint64(len(e.Versions)), uint64(len(e.Replaced)))
	for i := range e.Versions {
		mix(e.Versions[i].Writer, e.Versions[i].Stamp)
	}
	for _, r := range e.Replaced {
		mix(r.Writer, r.Stamp, r.At)
	}
	for _, c := range e.Counts {
		mix(c.Writer, c.Started, c.Changed, uint64(c.Sum))
	}
	return h
}
