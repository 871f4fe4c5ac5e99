package members

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// memberCache keeps the newest list and the changes that led to it.
type memberCache struct {
	downs downs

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
		c.from = from
		c.to = to
		c.changes = compare(from, to, &c.downs)
	}
	return c.changes
}

// isUp reports whether a watch has a member. Of two living processes with one name it has only the one that calls
// reach, because the end of the other would remove the name from the table of an application.
func isUp(m *protocol.Member) bool { return m != nil && isAlive(m) && !m.Second }

// compare returns the changes from one member list to a newer one. A member gets one `up` and later one
// `down` or `left`, also if the member went down and returned between the lists. The ends come before the beginnings, so that two
// members with the same name are never up at the same time.
func compare(from, to *List, d *downs) []*starlingv1.MemberChange {
	var changes []*starlingv1.MemberChange
	add := func(k protocol.ChangeKind, m *starlingv1.Member) {
		changes = append(changes, &starlingv1.MemberChange{Event: k.String(), Member: m})
	}
	same := func(a, b *protocol.Member) bool { return b != nil && !d.hasReturned(a, b) }
	describe := func(m *protocol.Member) *starlingv1.Member { return to.Describe(to.Get(m.Entry.ID)) }
	interrupted := map[*protocol.Member]bool{} // d can change between the two passes
	diff := to.Roster.Diff(from.Roster)
	for old, m := range diff {
		switch {
		case !isUp(old), isUp(m) && same(old, m):
		case same(old, m) && m.Status == protocol.StatusLeft:
			add(protocol.ChangeLeft, describe(m))
		case same(old, m) && m.Status == protocol.StatusDown:
			add(protocol.ChangeDown, describe(m))
		default: // it returned in a newer incarnation, was removed from the list, or another process has its name
			interrupted[old] = true
			ended := *old
			ended.Status = protocol.StatusDown
			add(protocol.ChangeDown, newMember(&ended, false, false))
		}
	}
	for old, m := range diff {
		if !isUp(m) {
			continue
		}
		if !isUp(old) || interrupted[old] {
			add(protocol.ChangeUp, describe(m))
			old = &protocol.Member{Entry: m.Entry, Status: protocol.StatusAlive}
		}
		switch {
		case m.Status == old.Status && looksSame(old, m):
		case m.Status != old.Status && m.Status == protocol.StatusSuspect:
			add(protocol.ChangeSuspect, describe(m))
		default:
			add(protocol.ChangeUpdated, describe(m))
		}
	}
	return changes
}

// looksSame reports whether an application sees no difference in a member. An entry also changes when its node refutes
// an accusation, or sends to a new topic.
func looksSame(old, next *protocol.Member) bool {
	return old.Entry == next.Entry || proto.Equal(newMember(old, false, false), newMember(next, false, false))
}
