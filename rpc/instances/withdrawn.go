package instances

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A list that had an instance and has dropped it is evidence of its end. A list that has never had it is none, because
// lists lag. This file distinguishes the two.

// Removal has the entries that an operator has removed from a list of contacts at one time.
type Removal struct {
	At   time.Time
	List *List
}

// noteWithdrawn decides what a complete list shows about the members that it lacks.
func (t *Table) noteWithdrawn(now time.Time) {
	self := t.Roster.Get(t.Roster.Self)
	hasAll, areNew := self == nil || self.TakesPart(), true
	for _, i := range t.byName {
		if m := i.Member; m != nil && m.TakesPart() {
			hasAll = hasAll && i.IsListed()
			areNew = areNew && now.Sub(m.StartedAt()) < protocol.RecentlyDown
		}
	}
	// A new node would take each record that its second sample lacks for dropped. The older nodes know better.
	// If none does yet, but the user expects samples, only a result with all living members can be whole. A sample can
	// have them all after a joint restart, so one of them must also have had the time to see a record come back.
	isSample := (t.othersSeeSamples || (t.List.MaySample && (!hasAll || areNew))) && !t.List.IsSample
	isReliable := !isSample && !t.List.IsSample && t.List.Failing == ""
	for _, i := range t.byName {
		m := i.Member
		if m == nil || i.IsListed() {
			continue
		}
		wasListed := i.condition().WasListed
		if r := i.Record; r != nil {
			// A machine boots again, and its sidecar stops before the list has it again. The list has dropped only
			// the sidecar before it, even if this node has read that after the boot.
			hadIt := r.Since.After(m.StartedAt()) || r.WithdrawnAt.Sub(m.StartedAt()) > protocol.RecentlyDown
			isNewer := hadIt || (wasListed && t.List.At.After(m.StartedAt()))
			i.isWithdrawn = r.Withdrawn && isNewer && !isSample
			i.isDropped = i.isWithdrawn
			t.NeedsNewerList = t.NeedsNewerList || (r.Withdrawn && wasListed && !isNewer && !m.TakesPart())
			continue
		}
		// This node has started too late to see the entry, or has long forgotten it. So the member's own word counts.
		// If the member is younger, this node's list may only be older than the member's.
		hadTime := t.isOlder(m) || now.Sub(m.Since) >= protocol.RecentlyDown ||
			(m.Status == protocol.StatusLeft && now.Sub(m.StartedAt()) >= protocol.RecentlyDown)
		i.isDropped = wasListed && isReliable && hadTime && t.List.IsWhole
		isCovered := (m.Status == protocol.StatusDown && hasAll) || (i.condition().Leaves && t.List.IsWhole && t.ListIsRoll())
		mayBeWithdrawn := wasListed && isReliable && hadTime && isCovered
		i.isWithdrawn = mayBeWithdrawn && t.List.At.After(m.Since)
		t.NeedsNewerList = t.NeedsNewerList || (mayBeWithdrawn && !i.isWithdrawn)
	}
}

// unsampled returns a function that reports whether enough samples have lacked the address of an instance since its
// sidecar ended. Its member stays as it is, so this cannot change a majority.
func (t *Table) unsampled() func(*Instance) bool {
	from := t.List.SampledFrom
	if from.IsZero() {
		return func(*Instance) bool { return false }
	}
	isSampled := map[*Instance]bool{}
	for n := range t.List.Records {
		if r := &t.List.Records[n]; !r.SeenAt.Before(from) {
			isSampled[t.byKey[r.Key]] = true
		}
	}
	// A node that started later has never seen the address. A source with all living members would have had it.
	hasAll := !slices.ContainsFunc(t.all, func(i *Instance) bool { return i.Record == nil && i.Member.TakesPart() })
	return func(i *Instance) bool {
		wasListed := i.Record != nil || (hasAll && i.condition().WasListed)
		return wasListed && i.Member.Since.Before(from) && !isSampled[i] && !i.IsListed()
	}
}

// noteRetired finds the members that had ended when their contacts were removed, or whose end the roll has. Removing
// the contact of a living member shows nothing about its later crash.
func (t *Table) noteRetired(now time.Time) {
	var ended []*protocol.Member
	for _, m := range t.members {
		i := t.byName[m.Entry.Name]
		switch {
		case m.TakesPart() || i.Member != m || i.IsListed():
		case t.Roll.Ends[i.Name].retires(m.Entry):
			i.isWithdrawn, i.isRetired = true, true
			ended = append(ended, m)
		case len(t.List.Removals) > 0 && (m.Status == protocol.StatusDown || i.mayServe(now)):
			ended = append(ended, m)
		}
	}
	for _, r := range t.List.Removals {
		hadEnded := func(m *protocol.Member) bool { return !m.Since.After(r.At) }
		if !slices.ContainsFunc(ended, hadEnded) {
			continue
		}
		entries := &List{Records: r.List.Records, Hosts: r.List.Hosts, OnlyContacts: true}
		removed := Compare(now, t.Roster, entries, &Roll{Recalled: t.Roll.Recalled}) // an entry can match in several ways
		for _, m := range ended {
			if i := t.byName[m.Entry.Name]; hadEnded(m) && removed.Named(i.Name).Record != nil {
				i.isWithdrawn, i.isRetired = true, true
				t.retired = append(t.retired, m)
			}
		}
	}
}

// Retired returns the members that were down or had left when their contacts were removed. The caller must not change
// the list.
func (t *Table) Retired() []*protocol.Member { return t.retired }

// Presumed returns the instance of the sidecar whose ID has a prefix if this node takes it for dropped without having
// seen that, or else nil.
//
// An operator gives a new machine its static list first. Its sidecar crashes, and another one restarts with the old
// list. Only the nodes that have run all the time know that their lists have never had the machine.
func (t *Table) Presumed(prefix uint32) *Instance {
	m := t.Find(prefix)
	if m == nil {
		return nil
	}
	if i := t.byName[m.Entry.Name]; i.Member == m && i.isPresumed() {
		return i
	}
	return nil
}

func (i *Instance) isPresumed() bool { return i.isWithdrawn && i.Record == nil && !i.isRetired }
