package instances

import (
	"cmp"
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A container that is made again has a new name, and often its old address. Its application can be the same one, so
// an address continues an instance just as a name does.

// successorOf returns the sidecar that has the address of one that has ended, or nil. One that has brought its name
// from another address continues that instance instead.
func (t *Table) successorOf(m *protocol.Member) *protocol.Member {
	next := t.holders().SuccessorOf(m)
	isElsewhere := func(o *protocol.Member) bool { return !slices.Equal(o.Entry.Addrs, next.Entry.Addrs) }
	if next == nil || next.Doubtful || slices.ContainsFunc(t.Processes(next.Entry.Name), isElsewhere) {
		return nil
	}
	return next
}

// TakenOver returns the instance whose sidecar has joined with another name at the address of a selected one, or nil.
// Its application can be the same one, unless it is a pod. The result counts as missing, like a selected instance that
// has joined since.
func (t *Table) TakenOver(selected *Instance) *Instance {
	m := t.Current(selected).Member
	if m == nil || m.TakesPart() || selected.isPod() {
		return nil
	}
	successor := t.successorOf(m)
	if successor == nil || t.byName[successor.Entry.Name].isPod() {
		return nil
	}
	return &Instance{Name: successor.Entry.Name, Member: successor, isAwaited: true}
}

// heirOf returns the instance that continues a member: the one with its name, unless the member has announced its
// return and another one has taken over.
func (t *Table) heirOf(m *protocol.Member) *Instance {
	i := t.instanceOf(m)
	if !announcesReturn(m.Entry) {
		return i
	}
	if next := t.TakenOver(i); next != nil {
		return t.byName[next.Name]
	}
	return i
}

// upTo returns the sidecars whose application m may have: those with its name, and the replaced ones at its address.
func (t *Table) upTo(m *protocol.Member) []*protocol.Member {
	return slices.Concat(t.Processes(m.Entry.Name), t.replaced()[cmp.Or(t.successorOf(m), m)])
}

// from returns the sidecars that may have the application of m: those with its name, and the one that has replaced it.
func (t *Table) from(m *protocol.Member) []*protocol.Member {
	line := slices.Clip(t.Processes(m.Entry.Name))
	if successor := t.successorOf(m); successor != nil {
		line = append(line, successor)
	}
	return line
}

func (t *Table) findReplaced() map[*protocol.Member][]*protocol.Member {
	replaced := map[*protocol.Member][]*protocol.Member{}
	for _, m := range t.Roster.Members {
		if successor := t.successorOf(m); successor != nil {
			replaced[successor] = append(replaced[successor], m)
		}
	}
	return replaced
}
