package instances

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// An instance without a sidecar can still serve users. This file decides which ones may, because nothing shows that
// they have ended. Time alone is no evidence: only the user can allow that, with List.ForgetAfter.

// noteAbsent lists the instances that have no living sidecar and may serve users, and the unresolved names.
func (t *Table) noteAbsent(now time.Time) {
	for _, i := range t.all {
		if m := i.Member; m != nil && !m.TakesPart() && !m.Superseded && !m.Doubtful && t.mayServe(now, i) {
			t.absent = append(t.absent, i)
		}
	}
	t.absent = slices.DeleteFunc(t.absent, func(i *Instance) bool { return t.holders().HasReplaced(i.Member) })
	for _, m := range t.former {
		if t.byName[m.Entry.Name] == nil {
			t.absent = append(t.absent, t.instanceOf(m))
		}
	}
	t.absent = append(t.absent, t.unresolved...)
	slices.SortFunc(t.absent, func(a, b *Instance) int { return cmp.Compare(a.Name, b.Name) })
}

// HasAbsent reports whether a call can leave out an instance, now or later.
func (t *Table) HasAbsent() bool { return len(t.absent) > 0 }

// MayServe reports whether nothing shows that an instance has ended. The table need not have it.
func (t *Table) MayServe(now time.Time, name string) bool {
	i := t.byName[name]
	return i == nil || i.Member == nil || t.mayServe(now, i)
}

func (t *Table) mayServe(now time.Time, i *Instance) bool {
	if i.notice(now, "") != leaving {
		return i.State(now) != Terminating
	}
	return !t.Omits(i) && t.LeavesApplication(i.Member)
}

// Omits reports whether a complete list lacks an instance.
func (t *Table) Omits(i *Instance) bool {
	return i.source() == withdrawn || (!i.IsListed() && t.List.IsWhole && t.List.HasEntries())
}

// LeavesApplication reports whether an application still served when a sidecar stopped. A sidecar that the application
// has never reached knows nothing about it, so the last one that had methods or saw the end decides.
func (t *Table) LeavesApplication(last *protocol.Member) bool {
	if hasEnded(last.Entry) || (last.TakesPart() && !Leaves(last.Entry)) { // only its last entry shows the end
		return false
	}
	var witness *protocol.Member
	for _, m := range slices.Insert(t.upTo(last), 0, last) { // the table can have an older entry of last
		isLater := witness == nil || m.Entry.Started > witness.Entry.Started
		if isLater && (len(m.Entry.Handlers) > 0 || hasEnded(m.Entry)) {
			witness = m
		}
	}
	if witness == nil || hasEnded(witness.Entry) {
		return false
	}
	hasCrashed := witness.Status == protocol.StatusDown && !witness.Entry.Draining
	return hasCrashed || announcesReturn(witness.Entry)
}

// HasNeverServed reports whether no known sidecar of an instance has ever served a method.
func (t *Table) HasNeverServed(i *Instance) bool {
	hasServed := func(m *protocol.Member) bool { return !slices.Contains(m.Entry.Groups, IdleGroup) }
	return i.Member != nil && !hasServed(i.Member) && !slices.ContainsFunc(t.Processes(i.Name), hasServed)
}

// leftOutFrom returns when calls begin to leave out an absent instance. Until then, they report it or wait for it.
func (t *Table) leftOutFrom(i *Instance) time.Time {
	switch m := i.Member; {
	case m != nil && m.Status != protocol.StatusLeft:
		return m.Since.Add(protocol.RecentlyDown)
	case t.isExpected[m]:
		return m.Since.Add(restart.Return)
	default:
		return time.Time{}
	}
}

// expiry returns when an absent instance counts as retired, or zero. One that a list has never does.
func (t *Table) expiry(i *Instance) time.Time {
	if t.List.ForgetAfter == 0 || i.Member == nil || i.IsListed() {
		return time.Time{}
	}
	return i.Member.Since.Add(t.List.ForgetAfter)
}
