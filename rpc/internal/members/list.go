package members

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/closest"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Lists of members are never changed, so that all calls and watches can share them.

// linkSet are the nodes to which the local node is connected. The map is never changed, but replaced.
type linkSet map[peer.ID]protocol.LinkID

// List is one revision of the member list, with the messages that describe the members. It is never changed, so that all calls
// and watches can share it.
type List struct {
	Roster *protocol.Roster
	Linked *linkSet
	Alive  int // members that are alive or suspect

	described []*starlingv1.Member // in the order of Roster.Members; nil for ended members, which are rarely read
	byName    []int                // indexes of Roster.Members, sorted by name and ID
	census    func() census
}

// newList describes the members of a roster. It only copies what an older list has for members that have not changed.
func newList(roster *protocol.Roster, linked *linkSet, old *List) *List {
	if old == nil {
		old = &List{Roster: &protocol.Roster{}, Linked: linked}
	}
	l := &List{Roster: roster, Linked: linked, Alive: old.Alive}
	l.census = sync.OnceValue(func() census {
		c, _ := takeCensus(roster)
		return c
	})
	l.described = make([]*starlingv1.Member, 0, len(roster.Members))
	var added, removed []int // indexes of the new and of the old list
	next := 0                // of the old list
	for before, after := range roster.Diff(old.Roster) {
		i, _ := old.search(cmp.Or(before, after).Entry.ID)
		l.described = append(l.described, old.described[next:i]...)
		next = i
		stays := before != nil && after != nil && before.Entry.Name == after.Entry.Name
		if before != nil {
			next++
			l.Alive -= countIfAlive(before)
			if !stays {
				removed = append(removed, i)
			}
		}
		if after != nil {
			l.Alive += countIfAlive(after)
			if !stays {
				added = append(added, len(l.described))
			}
			l.described = append(l.described, l.describeIfAlive(after))
		}
	}
	l.described = append(l.described, old.described[next:]...)
	if linked != old.Linked {
		l.describeAgain(old.Linked)
		l.describeAgain(linked)
	}
	l.sortByName(old.byName, added, removed)
	return l
}

func countIfAlive(m *protocol.Member) int {
	if isAlive(m) {
		return 1
	}
	return 0
}

// describeAgain replaces the descriptions of some members.
func (l *List) describeAgain(ids *linkSet) {
	for id := range *ids {
		if i := l.Get(id); i >= 0 {
			l.described[i] = l.describeIfAlive(l.Roster.Members[i])
		}
	}
}

// sortByName derives byName from that of an older list. added and removed are in ascending order.
func (l *List) sortByName(old, added, removed []int) {
	if len(added)+len(removed) == 0 {
		l.byName = old
		return
	}
	moved, to := make([]int, len(old)), 0 // the new index for each old one, or -1
	for from, skipped := 0, added; from < len(old); from++ {
		if len(removed) > 0 && removed[0] == from {
			moved[from], removed = -1, removed[1:]
			continue
		}
		for len(skipped) > 0 && skipped[0] == to {
			skipped, to = skipped[1:], to+1
		}
		moved[from], to = to, to+1
	}
	kept := make([]int, 0, len(old))
	for _, from := range old {
		if moved[from] >= 0 {
			kept = append(kept, moved[from])
		}
	}
	compare := func(a, b int) int {
		return cmp.Or(cmp.Compare(l.Roster.Members[a].Entry.Name, l.Roster.Members[b].Entry.Name), cmp.Compare(a, b))
	}
	slices.SortFunc(added, compare)
	l.byName = make([]int, 0, len(l.described))
	for _, i := range added {
		before, _ := slices.BinarySearchFunc(kept, i, compare)
		l.byName = append(append(l.byName, kept[:before]...), i)
		kept = kept[before:]
	}
	l.byName = append(l.byName, kept...)
}

// Describe returns the message for the member with an index of Roster.Members.
func (l *List) Describe(i int) *starlingv1.Member {
	if known := l.described[i]; known != nil {
		return known
	}
	return l.describe(l.Roster.Members[i])
}

func (l *List) describe(m *protocol.Member) *starlingv1.Member {
	_, isLinked := (*l.Linked)[m.Entry.ID]
	return newMember(m, m.Entry.ID == l.Roster.Self, isLinked)
}

func (l *List) describeIfAlive(m *protocol.Member) *starlingv1.Member {
	if !isAlive(m) {
		return nil
	}
	return l.describe(m)
}

func newMember(m *protocol.Member, self, linked bool) *starlingv1.Member {
	e, tags := m.Entry, protocol.TagMap(m.Entry.Tags)
	version := tags[protocol.TagProgram]
	delete(tags, protocol.TagProgram)
	delete(tags, protocol.TagFormerName)
	groups := slices.DeleteFunc(slices.Clone(e.Groups), func(g string) bool {
		return strings.HasPrefix(g, protocol.PrivateGroup)
	})
	status := m.Status
	if m.Unconfirmed {
		status = protocol.StatusSuspect
	}
	return &starlingv1.Member{
		NodeId: e.ID.String(), Name: e.Name, Status: status.String(), Incarnation: float64(e.Incarnation), Addresses: e.Addrs,
		Zone: e.Zone, Tags: tags, Groups: groups, Handlers: e.Handlers, Self: self, Linked: linked, Version: version,
		Draining: e.Draining,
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
	i, ok := l.search(id)
	if !ok {
		return -1
	}
	return i
}

// search returns the index that a member has or would have.
func (l *List) search(id peer.ID) (int, bool) {
	compare := func(m *protocol.Member, id peer.ID) int { return m.Entry.ID.Compare(id) }
	return slices.BinarySearchFunc(l.Roster.Members, id, compare)
}

// Selected returns the members that match a selector, sorted by name. Members that are down or left are included only if gone is set.
//
// Members that probably never existed are not in the list a minute after they went down.
func (l *List) Selected(sel *protocol.Selector, gone bool) []*starlingv1.Member {
	list := make([]*starlingv1.Member, 0, l.Alive)
	matches := l.matcher(sel)
	for _, i := range l.byName {
		m := l.Roster.Members[i]
		isShown := isAlive(m) || (gone && (!m.Doubtful || time.Since(m.Since) < protocol.RecentlyDown))
		if isShown && matches(m) {
			list = append(list, l.Describe(i))
		}
	}
	return list
}

func (l *List) matcher(sel *protocol.Selector) func(*protocol.Member) bool {
	matches := sel.Matcher()
	return func(m *protocol.Member) bool {
		return matches(m.Entry) && (!sel.NotSelf || m.Entry.ID != l.Roster.Self)
	}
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
	matches := l.matcher(sel)
	for _, m := range l.Roster.Members {
		if m.IsTarget(now) && matches(m) {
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
	ids, matches := []peer.ID{}, l.matcher(sel)
	for _, i := range l.byName {
		if m := l.Roster.Members[i]; matches(m) && (sel.IDs != nil || m.IsTarget(time.Now())) {
			ids = append(ids, m.Entry.ID)
		}
	}
	return ids
}
