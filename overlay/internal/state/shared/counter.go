package shared

import (
	"cmp"
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// joinCounts returns the last state of each count in two copies. Only the holder of its lane changes a count. Each node of a large cluster can count, so this
// must be fast for long lists.
func joinCounts(a, b []count) []count {
	if len(b) == 0 {
		return a
	}
	all := make([]count, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		order := compareCounts(a[0], b[0])
		if order == 0 {
			order = cmp.Or(cmp.Compare(b[0].Changed, a[0].Changed), cmp.Compare(b[0].Sum, a[0].Sum), -1)
			if order < 0 {
				b = b[1:]
			} else {
				a = a[1:]
			}
		}
		if order < 0 {
			all, a = append(all, a[0]), a[1:]
		} else {
			all, b = append(all, b[0]), b[1:]
		}
	}
	return append(append(all, a...), b...)
}

// compareCounts defines the order of the counts in an entry.
func compareCounts(a, b count) int {
	return cmp.Or(a.Writer.Compare(b.Writer), cmp.Compare(a.Started, b.Started))
}

// tidyCounts removes deleted counts, and combines those that have not changed since idle. All copies combine the same counts, so the
// result is the same count everywhere. Its writer is zero, and it has everything that changed before it started.
func tidyCounts(all []count, cleared, idle uint64) []count {
	var combined uint64
	for _, c := range all {
		if c.Writer.IsZero() {
			combined = max(combined, c.Started)
		}
	}
	all = without(all, func(c count) bool { return c.Started <= cleared || c.Changed < combined })
	isOld := func(c count) bool { return c.Changed < idle && !c.Writer.IsZero() }
	if !slices.ContainsFunc(all, isOld) {
		return all
	}
	var sum count
	parts := without(all, func(c count) bool { return !isOld(c) && !c.Writer.IsZero() })
	for _, c := range parts {
		sum.Started = max(sum.Started, c.Changed+1)
		sum.Expires = max(sum.Expires, c.Expires)
	}
	sum.Sum, _ = protocol.SumOf(parts)
	sum.Changed = sum.Started
	rest := without(all, func(c count) bool { return isOld(c) || c.Writer.IsZero() })
	return slices.Concat([]count{sum}, rest) // the zero ID is the lowest
}

// add carries out an addition, and returns the start of the count that has it. It returns 0 if the sum would be out of range.
func (s *Store) add(e *entry, w *protocol.WriteShared, stamp uint64) (started uint64) {
	s.chooseLane(e.Key)
	if end := e.CounterEnds(); isOver(end, s.now) { // another counter begins
		stamp = max(stamp, end+1) // a count that begins at the end would belong to the old counter
		*e = endCounter(*e, end, stamp)
	}
	stamp = unmarked(stamp)
	c := s.newCount(stamp)
	// A count never gets a keep later, so each count with one shows that all its earlier copies expire too.
	isOpen := func(c count) bool { return s.canContinue(e.Key, &c) && (c.Expires > 0 || w.Keep == 0) }
	if i := slices.IndexFunc(e.Counts, isOpen); i >= 0 {
		c = e.Counts[i]
		c.Changed = stamp
	}
	sum := c.Sum + w.Add
	if (sum > c.Sum) != (w.Add > 0) && w.Add != 0 {
		return 0
	}
	c.Sum, c.Expires = sum, max(c.Expires, s.endOf(c.Changed, w.Keep))
	e.Counts = joinCounts(e.Counts, []count{c})
	if total, exact := protocol.SumOf(e.Counts); !exact && (total > 0) == (w.Add > 0) { // an addition toward the range is allowed
		return 0
	}
	return c.Started
}
