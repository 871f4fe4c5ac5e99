package roll

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// Witness is what a node names in its replies, so that a caller can find out that its view is old.
type Witness struct {
	Newest    *protocol.Member   // nil: none
	LearnedAt time.Time          // of Newest
	absent    []*protocol.Member // the instances that a caller may not count, the newest sidecar first
	// returned is the last new sidecar of an instance that only the roll had, or nil.
	returned   *protocol.Member
	returnedAt time.Time
	// IsDue means that a newer member will soon be old enough.
	IsDue bool
}

// Witness returns the Witness after Observe. It omits members so new that a healthy caller may not have heard of them.
func (k *Keeper) Witness(now time.Time, table *instances.Table) (w Witness) {
	roster, before := table.Roster, k.learnedAt
	k.learnedAt = make(map[peer.ID]time.Time, len(roster.Members))
	for _, m := range roster.Members {
		// Member.Since also changes after a suspicion. A caller that was cut off would then be the newest member itself,
		// and would hide the one that has joined meanwhile.
		at := cmp.Or(before[m.Entry.ID], m.Since)
		k.learnedAt[m.Entry.ID] = at
		if k.wasAbsent[m.Entry.Name] && m.TakesPart() && before[m.Entry.ID].IsZero() {
			k.returned, k.returnedAt = m.Entry.ID, now
		}
		if k.countsWithoutLine(now, table, m) {
			w.absent = append(w.absent, m)
		}
		switch {
		case !m.TakesPart() || m.Doubtful || m.Second || m.Entry.ID == roster.Self:
		case now.Sub(at) < restart.Notice:
			w.IsDue = true
		case w.Newest == nil,
			cmp.Or(at.Compare(w.LearnedAt), protocol.CompareStarts(m, w.Newest)) > 0:
			w.Newest, w.LearnedAt = m, at
		}
	}
	// A sidecar that has stopped again can have a successor, which need not know it.
	if m := roster.Get(k.returned); m != nil && m.TakesPart() {
		w.returned, w.returnedAt = m, k.returnedAt
	}
	k.wasAbsent = map[string]bool{}
	for _, l := range k.lines { // any order: they are sorted below
		if l.matters && !l.isSelf(roster) {
			k.wasAbsent[l.Name] = true
		}
		// This node's list has not had it since its start, so a node that takes it for dropped is wrong.
		isDisputed := k.isList && l.recalled != nil && l.last != nil && !l.IsListed &&
			l.last.StartedAt().After(k.started)
		// A sidecar can also join and stop while a caller is cut off.
		isAbsent := l.recalled != nil && !k.leavesToList(&l.Line) && (l.matters || l.last != nil)
		if (isDisputed || isAbsent) && !l.isSelf(roster) {
			w.absent = append(w.absent, l.recalled)
		}
	}
	// A reply has room for one. A caller that has stalled is absent too, and must not hide the one that it has missed.
	slices.SortFunc(w.absent, func(a, b *protocol.Member) int {
		return cmp.Or(protocol.CompareStarts(b, a), cmp.Compare(a.Entry.Name, b.Entry.Name))
	})
	return w
}

// countsWithoutLine reports whether this node's calls count a sidecar that is down, and that neither a list nor the
// roll has.
//
// A new sidecar crashes while its application starts, so calls count it for a minute. But a caller that has stalled
// doubts that it has existed, and one that has restarted with an old list takes it for dropped.
func (k *Keeper) countsWithoutLine(now time.Time, table *instances.Table, m *protocol.Member) bool {
	if m.TakesPart() || !m.IsTarget(now) || k.lines[m.Entry.Name] != nil {
		return false
	}
	// A list can have dropped an older one before this node's start.
	isYounger := m.StartedAt().After(k.started)
	return isYounger && table.Named(m.Entry.Name).Record == nil && table.MayServe(now, m.Entry.Name)
}

// isSelf reports whether the line is that of an earlier sidecar of this node, which replies for it.
func (l *line) isSelf(roster *protocol.Roster) bool {
	self := roster.Get(roster.Self)
	return self != nil && self.Entry.Name == l.Name
}

// Known returns the Witness for a reply. present returns the newest table, in which an absent instance can be back.
//
// All sidecars restart, and one has an empty disk. Its first call waits here for the workers, and meanwhile another
// instance returns. That one seems new, but has served throughout the call. So replies name it until that wait is over.
func (w *Witness) Known(now time.Time, present func() *instances.Table) (known protocol.Known) {
	if len(w.absent) > 0 {
		table := present()
		if at := slices.IndexFunc(w.absent, func(m *protocol.Member) bool { return !isBack(now, table, m) }); at >= 0 {
			known.Absent = w.absent[at].Entry.ID.Prefix()
		} else if last := w.absent[0].Entry; table.Roster.Get(last.ID) == nil { // before the next observation
			known.Absent = table.Named(last.Name).Member.Entry.ID.Prefix()
		}
	} else if w.returned != nil && now.Sub(w.returnedAt) < restart.Reconnect+restart.Notice {
		known.Absent = w.returned.Entry.ID.Prefix()
	}
	if w.Newest != nil {
		known.Newest = w.Newest.Entry.ID.Prefix()
		if age := now.Sub(w.LearnedAt); age < time.Hour {
			known.NewestAge = uint32(age.Milliseconds())
		}
	}
	return known
}

// isBack reports whether an instance has a living sidecar that each selector of its last one matches.
func isBack(now time.Time, table *instances.Table, last *protocol.Member) bool {
	i := table.Named(last.Entry.Name)
	covers := func(names, old []string) bool {
		return !slices.ContainsFunc(old, func(name string) bool { return !slices.Contains(names, name) })
	}
	return i != nil && i.IsLiving(now) && covers(i.Member.Entry.Handlers, last.Entry.Handlers) &&
		covers(i.Member.Entry.Groups, last.Entry.Groups)
}
