package instances

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// LeftOutMax is the number of names that a LeftOut has at most.
	LeftOutMax = 16
	// selectorsMax is the number of selectors that a LeftOutCache remembers. One more replaces the oldest.
	selectorsMax = 64
)

// LeftOut describes the members that match a selector and have no result, because they have been down for too long,
// or their sidecars restart. It also has the listed names that have never resolved, unless calls expect them.
type LeftOut struct {
	Names []string // the first ones, sorted; calls share the list
	Count int
	// Addressless is how many of them are SRV targets without an address, which must not fail a call.
	Addressless int
}

// With returns a copy that also has some names.
func (l LeftOut) With(names []string) LeftOut {
	if len(names) == 0 {
		return l
	}
	all := slices.Concat(l.Names, names)
	slices.Sort(all)
	all = slices.Compact(all)
	l.Count += len(all) - len(l.Names)
	l.Names = all[:min(len(all), LeftOutMax)]
	return l
}

// noteDown lists the instances whose last sidecar is down, and may still run or return, and the unresolved names.
func (t *Table) noteDown() {
	for _, i := range t.all {
		if m := i.Member; m != nil && m.Status == protocol.StatusDown && !m.Superseded && !m.Doubtful {
			t.down = append(t.down, i)
		}
	}
	if len(t.down) > 0 {
		holders := protocol.HoldersOf(t.Roster)
		t.down = slices.DeleteFunc(t.down, func(i *Instance) bool { return holders.HasReplaced(i.Member) })
	}
	if len(t.unresolved) > 0 {
		t.down = append(t.down, t.unresolved...)
		slices.SortFunc(t.down, func(a, b *Instance) int { return cmp.Compare(a.Name, b.Name) })
	}
}

// LeftOutNames returns the names of all members that Select omits although they match, sorted. A call that names its
// nodes has a result for each.
func (t *Table) LeftOutNames(now time.Time, s *Selector) (names []string) {
	if len(t.down) == 0 || s.IDs != nil {
		return nil
	}
	matches := t.Matcher(now, s)
	for _, i := range t.down {
		if !i.IsTarget(now) && !s.Require.expects(now, i) && matches(i) {
			names = append(names, i.Name)
		}
	}
	return names
}

// nextLapse returns a time before which no member that is down stops being a target.
func (t *Table) nextLapse(now time.Time) time.Time {
	oldest := now
	for _, i := range t.down {
		if i.IsTarget(now) && i.Member.Since.Before(oldest) {
			oldest = i.Member.Since
		}
	}
	return oldest.Add(protocol.RecentlyDown)
}

// LeftOutCache remembers the members that recent selectors leave out, so that the cost of a call does not grow with
// those that are down. The zero value is empty. It is not safe for concurrent use.
type LeftOutCache struct {
	table   *Table
	expires time.Time
	known   []leftOutBy
}

type leftOutBy struct {
	selector Selector
	leftOut  LeftOut
}

// Of returns the members that a call leaves out. A call that names its nodes has a result for each.
func (c *LeftOutCache) Of(now time.Time, t *Table, s *Selector) LeftOut {
	if len(t.down) == 0 || s.IDs != nil {
		return LeftOut{}
	}
	if c.table != t || !now.Before(c.expires) {
		*c = LeftOutCache{table: t, expires: t.nextLapse(now)}
	}
	for n := range c.known {
		if c.known[n].selector.leavesOutLike(s) {
			return c.known[n].leftOut
		}
	}
	if len(c.known) == selectorsMax {
		c.known = slices.Delete(c.known, 0, 1)
	}
	names := t.LeftOutNames(now, s)
	l := LeftOut{Names: slices.Clone(names[:min(len(names), LeftOutMax)]), Count: len(names)}
	for _, name := range names {
		if t.List.IsAddressless(name) {
			l.Addressless++
		}
	}
	c.known = append(c.known, leftOutBy{*s, l})
	return l
}

// leavesOutLike compares the fields that concern members that are down.
func (s *Selector) leavesOutLike(o *Selector) bool {
	return s.Handler == o.Handler && s.Group == o.Group && s.Zone == o.Zone && slices.Equal(s.Tags, o.Tags) &&
		s.Workload == o.Workload && maps.Equal(s.Labels, o.Labels) && s.WholeWorkloads == o.WholeWorkloads &&
		s.Require == o.Require
}
