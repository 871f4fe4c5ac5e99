package members

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func numbered(n int, name string, status protocol.Status) *protocol.Member {
	return &protocol.Member{Entry: &protocol.Entry{ID: peer.ID{byte(n >> 8), byte(n)}, Name: name}, Status: status}
}

func rosterFrom(members []*protocol.Member) *protocol.Roster {
	isAbsent := func(m *protocol.Member) bool { return m == nil }
	return &protocol.Roster{Members: slices.DeleteFunc(slices.Clone(members), isAbsent)}
}

func TestAListThatFollowsChangesDescribesItsRoster(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	members, linked := make([]*protocol.Member, 30), &linkSet{}
	var l *List
	for step := range 1000 {
		for range rng.IntN(5) {
			n := rng.IntN(len(members))
			members[n] = numbered(n, fmt.Sprint("node-", rng.IntN(9)), protocol.Status(1+rng.IntN(4)))
			switch rng.IntN(6) {
			case 0:
				linked = &linkSet{members[n].Entry.ID: 1}
			case 1, 2:
				members[n] = nil
			}
		}
		roster := rosterFrom(members)
		l = newList(roster, linked, l)
		var byName []int
		for i, m := range roster.Members {
			byName = append(byName, i)
			_, isLinked := (*linked)[m.Entry.ID]
			if want := newMember(m, m.Entry.ID == roster.Self, isLinked); !proto.Equal(l.Describe(i), want) {
				t.Fatalf("step %d: got %v, want %v", step, l.Describe(i), want)
			}
		}
		slices.SortStableFunc(byName, func(a, b int) int {
			return cmp.Compare(roster.Members[a].Entry.Name, roster.Members[b].Entry.Name)
		})
		if !slices.Equal(l.byName, byName) || l.Alive != CountAlive(roster) {
			t.Fatalf("step %d: %d alive in the order %v, want %d and %v", step, l.Alive, l.byName, CountAlive(roster), byName)
		}
	}
}

// The members that have not changed lose their entries, so reading one panics. Only binary searches may read some.
func TestAChangeDoesNotReadTheOtherMembers(t *testing.T) {
	members, linked := make([]*protocol.Member, 1024), &linkSet{}
	for n := range members {
		members[n] = numbered(n, fmt.Sprintf("node-%04d", n), protocol.StatusAlive)
	}
	old := newList(rosterFrom(members[1:]), linked, nil)
	for _, m := range members[len(members)*3/4:] {
		m.Entry = nil
	}
	members[1] = numbered(1, "node-0001", protocol.StatusLeft)
	changes := compare(old, newList(rosterFrom(members), linked, old), &downs{})
	if len(changes) != 2 || changes[0].GetEvent() != "left" || changes[1].GetEvent() != "up" {
		t.Errorf("got %v, want one member that left and a new one", changes)
	}
}
