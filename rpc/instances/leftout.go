package instances

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// LeftOutMax is the number of names that a summary or a message has at most.
	LeftOutMax = 16
	// selectorsMax is the number of selectors that a LeftOutCache remembers. One more replaces the oldest.
	selectorsMax = 64
)

// LeftOut describes the instances that match a selector and have no result. Calls share its lists, which are sorted.
type LeftOut struct {
	// Instances may serve users, so the outcome of the call is not `all`. Their sidecars have been down for long, have
	// stopped before their applications, or have names that never resolved.
	Instances []string
	// Addressless has the SRV targets without an address, which must not fail a call.
	Addressless []string
}

// Count returns the number of all names.
func (l LeftOut) Count() int { return len(l.Instances) + len(l.Addressless) }

// Names returns at most LeftOutMax names, sorted. The caller must not change the list.
func (l LeftOut) Names() []string {
	names := slices.Clip(l.Instances[:min(len(l.Instances), LeftOutMax)])
	if more := min(len(l.Addressless), LeftOutMax-len(names)); more > 0 {
		names = append(names, l.Addressless[:more]...)
		slices.Sort(names)
	}
	return names
}

// With returns a copy that also has some instances.
func (l LeftOut) With(names []string) LeftOut {
	if len(names) > 0 {
		l.Instances = slices.Compact(slices.Sorted(slices.Values(slices.Concat(l.Instances, names))))
	}
	return l
}

// LeftOut returns the instances that Select omits although they match. A call that names its nodes has a result for
// each.
func (t *Table) LeftOut(now time.Time, s *Selector) (l LeftOut) {
	if len(t.absent) == 0 || s.IDs != nil {
		return l
	}
	matches := t.Matcher(now, s)
	for _, i := range t.absent {
		switch {
		case now.Before(t.leftOutFrom(i)), deadline.Due(now, t.expiry(i)), s.Require.expects(now, i), !matches(i):
		case s.Require == RequireServing && i.hasNeverServed(s.IsForTopic): // it is also excused while it lives
		case t.List.IsAddressless(i.Name):
			l.Addressless = append(l.Addressless, i.Name)
		default:
			l.Instances = append(l.Instances, i.Name)
		}
	}
	return l
}

// Unselected returns the names that LeftOut has, and those of the matching members that are down and seem to have
// ended. They need a gap all the same, because a list also drops the other side of a partition.
func (t *Table) Unselected(now time.Time, s *Selector) (names []string) {
	if s.IDs != nil {
		return nil
	}
	l, matches := t.LeftOut(now, s), t.Matcher(now, s)
	for _, i := range t.all {
		isDown := i.Member != nil && i.Member.Status == protocol.StatusDown && !i.Member.Superseded && !i.Member.Doubtful
		if isDown && !i.IsTarget(now) && !s.Require.expects(now, i) && matches(i) {
			names = append(names, i.Name)
		}
	}
	return l.With(slices.Concat(names, l.Addressless)).Instances
}

// nextChange returns when the time alone changes a result of LeftOut, or zero.
func (t *Table) nextChange(now time.Time) (next time.Time) {
	for _, i := range t.absent {
		for _, at := range []time.Time{t.leftOutFrom(i), t.expiry(i)} {
			if at.After(now) {
				next = deadline.Earliest(next, at)
			}
		}
	}
	return next
}

// LeftOutCache remembers the instances that recent selectors leave out, so that the cost of a call does not grow with
// those that are absent. The zero value is empty. It is not safe for concurrent use.
type LeftOutCache struct {
	table   *Table
	expires time.Time // zero: never
	known   []leftOutBy
}

type leftOutBy struct {
	selector Selector
	leftOut  LeftOut
}

// Of is like Table.LeftOut.
func (c *LeftOutCache) Of(now time.Time, t *Table, s *Selector) LeftOut {
	if len(t.absent) == 0 || s.IDs != nil {
		return LeftOut{}
	}
	if c.table != t || deadline.Due(now, c.expires) {
		*c = LeftOutCache{table: t, expires: t.nextChange(now)}
	}
	for n := range c.known {
		if c.known[n].selector.leavesOutLike(s) {
			return c.known[n].leftOut
		}
	}
	if len(c.known) == selectorsMax {
		c.known = slices.Delete(c.known, 0, 1)
	}
	l := t.LeftOut(now, s)
	c.known = append(c.known, leftOutBy{*s, l})
	return l
}

// leavesOutLike compares the fields that concern absent instances.
func (s *Selector) leavesOutLike(o *Selector) bool {
	return s.Handler == o.Handler && s.Group == o.Group && s.Zone == o.Zone && slices.Equal(s.Tags, o.Tags) &&
		s.Workload == o.Workload && maps.Equal(s.Labels, o.Labels) && s.WholeWorkloads == o.WholeWorkloads &&
		s.Require == o.Require && s.IsForTopic == o.IsForTopic
}
