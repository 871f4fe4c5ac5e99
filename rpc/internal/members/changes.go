package members

import (
	"sync"

	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// memberCache keeps the newest list and the changes that led to it.
type memberCache struct {
	mu       sync.Mutex // guards the rest
	newest   *List
	from, to *List // of changes
	changes  []*starlingv1.MemberChange
}

// List returns the list for the present roster and links.
func (c *memberCache) List(roster *protocol.Roster, linked *linkSet) *List {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newest == nil || c.newest.Roster != roster || c.newest.Linked != linked {
		c.newest = newList(roster, linked, c.newest)
	}
	return c.newest
}

// Changes returns the changes from one list to a newer one. All watchers that have seen the same list share the result.
func (c *memberCache) Changes(from, to *List) []*starlingv1.MemberChange {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.from != from || c.to != to {
		c.from, c.to, c.changes = from, to, compare(from, to)
	}
	return c.changes
}

// compare returns the changes from one member list to a newer one. Each incarnation of a member gets one `up` and later one
// `down` or `left`, also if the member went down and returned between the lists. The ends come before the beginnings, so that two
// members with the same name are never up at the same time.
func compare(from, to *List) []*starlingv1.MemberChange {
	var changes []*starlingv1.MemberChange
	add := func(k protocol.ChangeKind, m *starlingv1.Member) {
		changes = append(changes, &starlingv1.MemberChange{Event: k.String(), Member: m})
	}
	same := func(a, b *protocol.Member) bool { return a.Entry.Incarnation == b.Entry.Incarnation }
	for _, old := range from.Roster.Members {
		i := to.Get(old.Entry.ID)
		switch {
		case !isAlive(old) || i >= 0 && same(old, to.Roster.Members[i]) && isAlive(to.Roster.Members[i]):
		case i >= 0 && same(old, to.Roster.Members[i]) && to.Roster.Members[i].Status == protocol.StatusLeft:
			add(protocol.ChangeLeft, to.Members[i])
		case i >= 0 && same(old, to.Roster.Members[i]):
			add(protocol.ChangeDown, to.Members[i])
		default: // it returned in a newer incarnation, or was removed from the list
			ended := *old
			ended.Status = protocol.StatusDown
			add(protocol.ChangeDown, newMember(&ended, false, false))
		}
	}
	for i, m := range to.Roster.Members {
		old := m // as it was in the older list
		if j := from.Get(m.Entry.ID); j >= 0 && isAlive(from.Roster.Members[j]) && same(from.Roster.Members[j], m) {
			old = from.Roster.Members[j]
		} else if isAlive(m) {
			add(protocol.ChangeUp, to.Members[i])
			old = &protocol.Member{Entry: m.Entry, Status: protocol.StatusAlive}
		}
		switch {
		case !isAlive(m) || m.Status == old.Status && (m.Entry == old.Entry || hasOnlySent(old.Entry, m.Entry)):
		case m.Status != old.Status && m.Status == protocol.StatusSuspect:
			add(protocol.ChangeSuspect, to.Members[i])
		default:
			add(protocol.ChangeUpdated, to.Members[i])
		}
	}
	return changes
}

// hasOnlySent reports whether the only change of an entry is that its node has sent to a new topic or method.
func hasOnlySent(old, next *protocol.Entry) bool {
	same := *next
	same.Version, same.Signed, same.Addresses = old.Version, old.Signed, old.Addresses
	return old.Addresses != next.Addresses && same.Equal(old)
}
