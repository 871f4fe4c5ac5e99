package shared

import (
	"cmp"
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// joinCounts returns the last state of each count in two copies. Only its writer changes a count. Each node of a large cluster can count, so this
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

// add returns the counts after an addition, which has the form of a new count. It reports false if the sum is out of range. A count that has not
// changed since a time stays as it is, because other copies may combine it soon.
func add(all []count, n count, since uint64) ([]count, bool) {
	i := slices.IndexFunc(all, func(c count) bool { return c.Writer == n.Writer && c.Changed >= since })
	if i < 0 {
		return joinCounts(all, []count{n}), true
	}
	c := all[i]
	sum := c.Sum + n.Sum
	if (sum > c.Sum) != (n.Sum > 0) && n.Sum != 0 {
		return nil, false
	}
	all = slices.Clone(all)
	all[i].Sum, all[i].Changed, all[i].Expires = sum, n.Changed, max(c.Expires, n.Expires)
	return all, true
}
