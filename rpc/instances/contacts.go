package instances

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A static list usually names all machines, but it can also name a few seeds, which come and go like any other member.
// Unless the configuration states which it is, this file concludes it from the members.

// Removal has the entries that an operator has removed from a list of contacts at one time.
type Removal struct {
	At   time.Time
	List *List
}

// WhySeeds returns why calls do not expect the entries of a list with OnlyContacts, or an empty string if they do.
func (t *Table) WhySeeds() string { return t.whySeeds }

// judgeContacts decides whether calls expect the contacts. The instances must have their records.
func (t *Table) judgeContacts(now time.Time, former []*protocol.Member) {
	if !t.List.OnlyContacts || !t.List.HasEntries() {
		return
	}
	t.whySeeds = t.findWhySeeds(now, former)
	for _, i := range t.byName {
		// A contact must have a sidecar, but nothing shows that users are sent there while its application starts.
		if i.Member != nil && (t.whySeeds != "" || i.IsLiving(now)) {
			i.Record = nil
		}
	}
	if t.whySeeds != "" {
		maps.DeleteFunc(t.byName, func(_ string, i *Instance) bool { return i.Member == nil })
		clear(t.byKey)
		t.unresolved = nil
	}
}

// findWhySeeds looks at what members have ever served, so that a restart of an application changes nothing.
func (t *Table) findWhySeeds(now time.Time, former []*protocol.Member) string {
	hasServer, other := false, ""
	noteOther := func(name string) {
		if other == "" || name < other {
			other = name
		}
	}
	isReturning := func(m *protocol.Member) bool { return announcesReturn(m.Entry) && isInTime(now, t.lastStop(now, m)) }
	for _, i := range t.byName {
		if i.Member == nil || t.HasNeverServed(i) {
			continue
		}
		hasServer = true
		if i.Record == nil && (i.IsLiving(now) || slices.ContainsFunc(t.Processes(i.Name), isReturning)) {
			noteOther(i.Name)
		}
	}
	isContact := func(addr string) bool { return t.byKey[addr] != nil }
	for _, m := range former {
		if t.byName[m.Entry.Name] == nil && isReturning(m) && !slices.ContainsFunc(m.Entry.Addrs, isContact) {
			noteOther(m.Entry.Name)
		}
	}
	switch {
	case other != "":
		return other + " serves and is not a contact"
	case !hasServer:
		return "no member has served a method"
	default:
		return ""
	}
}

// noteRetired finds the members that had ended when their contacts were removed, and returns the other former members.
// Removing the contact of a living member shows nothing about its later crash. The instances must have their records.
func (t *Table) noteRetired(now time.Time, former []*protocol.Member) []*protocol.Member {
	if len(t.List.Removals) == 0 {
		return former
	}
	isUnknown := func(m *protocol.Member) bool { return t.byName[m.Entry.Name] == nil }
	all := &protocol.Roster{Self: t.Roster.Self, Members: t.Roster.Members}
	if missing := filter(former, isUnknown); len(missing) > 0 {
		all.Members = slices.Concat(all.Members, missing)
		slices.SortFunc(all.Members, func(a, b *protocol.Member) int { return a.Entry.ID.Compare(b.Entry.ID) })
	}
	ended := filter(all.Members, func(m *protocol.Member) bool { // the others are not worth a comparison
		return m.Status == protocol.StatusDown || (!m.TakesPart() && t.MayServe(now, m.Entry.Name))
	})
	for _, r := range t.List.Removals {
		hadEnded := func(m *protocol.Member) bool { return !m.TakesPart() && !m.Since.After(r.At) }
		if !slices.ContainsFunc(ended, hadEnded) {
			continue
		}
		for _, was := range Compare(now, all, r.List).all { // an entry can match its member in several ways
			if was.Member != nil && was.Record != nil && hadEnded(was.Member) {
				t.retire(was.Member)
			}
		}
	}
	return filter(former, func(m *protocol.Member) bool { return !slices.Contains(t.retired, m) })
}

// retire ends the instance of a member, unless a list still has it.
func (t *Table) retire(m *protocol.Member) {
	if i := t.instanceOf(m); !i.IsListed() {
		i.isWithdrawn, i.isRetired = true, true
		t.retired = append(t.retired, m)
	}
}

// Retired returns the members that were down or had left when their contacts were removed. The caller must not change
// the list.
func (t *Table) Retired() []*protocol.Member { return t.retired }

func filter(members []*protocol.Member, keeps func(*protocol.Member) bool) []*protocol.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *protocol.Member) bool { return !keeps(m) })
}
