package members

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/base/closest"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Lists of members are never changed, so that all calls and watches can share them.

// linkSet are the nodes to which the local node is connected. The map is never changed, but replaced.
type linkSet map[peer.ID]protocol.LinkID

// List is one revision of the member list, with the messages that describe the members. It is never changed, so that all calls
// and watches can share it.
type List struct {
	Roster  *protocol.Roster
	Linked  *linkSet
	Members []*starlingv1.Member // in the order of Roster.Members
	Alive   int                  // members that are alive or suspect

	byName []int // indexes of Roster.Members, sorted by name and ID
}

// newList describes the members of a roster. It uses the descriptions of members that have not changed again.
func newList(roster *protocol.Roster, linked *linkSet, old *List) *List {
	l := &List{
		Roster: roster, Linked: linked, Alive: CountAlive(roster),
		Members: make([]*starlingv1.Member, len(roster.Members)), byName: make([]int, len(roster.Members)),
	}
	for i, m := range roster.Members {
		l.byName[i] = i
		_, isLinked := (*linked)[m.Entry.ID]
		if known := old.Get(m.Entry.ID); known >= 0 && old.Roster.Members[known] == m && old.Members[known].GetLinked() == isLinked {
			l.Members[i] = old.Members[known]
			continue
		}
		l.Members[i] = newMember(m, m.Entry.ID == roster.Self, isLinked)
	}
	slices.SortFunc(l.byName, func(a, b int) int {
		return cmp.Or(cmp.Compare(roster.Members[a].Entry.Name, roster.Members[b].Entry.Name), cmp.Compare(a, b))
	})
	return l
}

func newMember(m *protocol.Member, self, linked bool) *starlingv1.Member {
	e, tags := m.Entry, protocol.TagMap(m.Entry.Tags)
	version := tags[protocol.TagProgram]
	delete(tags, protocol.TagProgram)
	status := m.Status
	if m.Unconfirmed {
		status = protocol.StatusSuspect
	}
	return &starlingv1.Member{
		NodeId: e.ID.String(), Name: e.Name, Status: status.String(), Incarnation: float64(e.Incarnation), Addresses: e.Addrs,
		Zone: e.Zone, Tags: tags, Groups: e.Groups, Handlers: e.Handlers, Self: self, Linked: linked, Version: version,
	}
}

// isAlive reports whether a member takes part in calls. A suspect member does.
func isAlive(m *protocol.Member) bool { return m.TakesPart() }

// CountAlive returns the number of members that take part in calls.
func CountAlive(roster *protocol.Roster) int {
	n := 0
	for _, m := range roster.Members {
		if isAlive(m) {
			n++
		}
	}
	return n
}

// Get returns the index of the member with the ID, or -1.
func (l *List) Get(id peer.ID) int {
	if l == nil {
		return -1
	}
	i, ok := slices.BinarySearchFunc(l.Roster.Members, id, func(m *protocol.Member, id peer.ID) int { return m.Entry.ID.Compare(id) })
	if !ok {
		return -1
	}
	return i
}

// Selected returns the members that match a selector, sorted by name. Members that are down or left are included only if gone is set.
//
// Members that probably never existed are not in the list a minute after they went down.
func (l *List) Selected(sel *protocol.Selector, gone bool) []*starlingv1.Member {
	list := make([]*starlingv1.Member, 0, len(l.Members))
	for _, i := range l.byName {
		if m := l.Roster.Members[i]; (isAlive(m) || gone && (!m.Doubtful || time.Since(m.Since) < protocol.RecentlyDown)) && l.matches(sel, m) {
			list = append(list, l.Members[i])
		}
	}
	return list
}

func (l *List) matches(sel *protocol.Selector, m *protocol.Member) bool {
	return sel.Match(m.Entry) && (!sel.NotSelf || m.Entry.ID != l.Roster.Self)
}

// Find returns the index of the member with a name or ID, or -1. If several members have the name, it prefers one that is alive, and then
// the newest process.
func (l *List) Find(node string) int {
	best := -1
	first, _ := slices.BinarySearchFunc(l.byName, node, func(i int, name string) int {
		if l.Roster.Members[i].Entry.Name < name {
			return -1
		}
		return 1
	})
	for _, i := range l.byName[first:] {
		m := l.Roster.Members[i]
		if m.Entry.Name != node {
			break
		}
		if best < 0 || preferred(m, l.Roster.Members[best]) {
			best = i
		}
	}
	if id, err := peer.Parse(node); best < 0 && err == nil {
		best = l.Get(id)
	}
	return best
}

func preferred(m, old *protocol.Member) bool {
	if isAlive(m) != isAlive(old) {
		return isAlive(m)
	}
	return m.Entry.Started > old.Entry.Started
}

// Similar suggests the name that a misspelled name may mean.
func (l *List) Similar(name string) string {
	names := make([]string, 0, len(l.byName))
	for _, i := range l.byName {
		names = append(names, l.Roster.Members[i].Entry.Name)
	}
	if best := closest.Match(name, names); best != "" {
		return " (did you mean " + best + "?)"
	}
	return ""
}

// Sample selects n of the matching members at random.
func (l *List) Sample(sel *protocol.Selector, n int) []peer.ID {
	ids := []peer.ID{}
	now := time.Now()
	for _, m := range l.Roster.Members {
		if m.IsTarget(now) && l.matches(sel, m) {
			ids = append(ids, m.Entry.ID)
		}
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(n, len(ids), protocol.MaxSelectIDs)]
}

// Owner returns the index of the member that owns a key, or -1. Among the selected members that are alive and are not draining, this is the
// one with the highest rank for the key. When a member leaves, only its own keys move.
func (l *List) Owner(sel *protocol.Selector, key string) int {
	owner, highest := -1, uint64(0)
	for i, m := range l.Roster.Members {
		if !isAlive(m) || m.Entry.Draining || !sel.Match(m.Entry) {
			continue
		}
		if score := rendezvous.Rank(m.Entry.Name, key); owner < 0 || score > highest {
			owner, highest = i, score
		}
	}
	return owner
}

// Select returns the index of the member with a name or ID.
func (l *List) Select(node string) (int, *api.Error) {
	if node == "" {
		return -1, api.Errorf(api.BadRequest, "node is empty; set the name or ID of a member")
	}
	i := l.Find(node)
	if i < 0 {
		return -1, api.Errorf(api.NodeUnknown, "no member has the name or ID %.80q%s; run `starling members` to list the members", node, l.Similar(node))
	}
	return i, nil
}

// Targets returns the members that a multicall with the selector has as targets, sorted by name.
func (l *List) Targets(sel *protocol.Selector) []peer.ID {
	ids := []peer.ID{}
	for _, i := range l.byName {
		if m := l.Roster.Members[i]; l.matches(sel, m) && (sel.IDs != nil || m.IsTarget(time.Now())) {
			ids = append(ids, m.Entry.ID)
		}
	}
	return ids
}
