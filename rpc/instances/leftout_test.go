package instances

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestLeftOutMembersAreCountedOnceForEachSelector(t *testing.T) {
	at := time.Now()
	roster := &protocol.Roster{}
	for n := range byte(40) {
		name := fmt.Sprintf("n%02d", n)
		roster.Members = append(roster.Members, &protocol.Member{
			Entry:  &protocol.Entry{ID: peer.ID{n + 1}, Name: name, Addrs: []string{name + ":1"}},
			Status: protocol.StatusDown, Since: at.Add(-time.Hour),
		})
	}
	m := roster.Members
	m[0].Status = protocol.StatusAlive
	m[1].Status = protocol.StatusLeft
	m[1].Entry.Condition.Leaves = true
	m[2].Doubtful = true
	m[3].Superseded = true
	m[4].Entry.Addrs = m[0].Entry.Addrs
	m[5].Since = at.Add(time.Second - protocol.RecentlyDown)
	m[39].Entry.Zone = "b"
	table := Compare(at, roster, &List{}, NoRoll)
	all := &Selector{}
	zone := &Selector{Zone: "b"}
	var cache LeftOutCache
	want := func(s *Selector, count int, first string) {
		if l := cache.Of(at, table, s); l.Count() != count || len(l.Names()) != min(count, 16) || l.Names()[0] != first {
			t.Errorf("got %v, want %d from %s", l, count, first)
		}
	}
	want(all, 34, "n06")
	want(zone, 1, "n39")
	if n := testing.AllocsPerRun(10, func() { cache.Of(at, table, all); cache.Of(at, table, zone) }); n > 0 {
		t.Errorf("repeated calls need %v allocations", n)
	}
	at = at.Add(time.Second)
	want(all, 35, "n05")
}

func TestMoreNamesStaySortedAndLimited(t *testing.T) {
	got := LeftOut{Instances: []string{"z"}}.With(strings.Split("abcdefghijklmnopqz", ""))

	expect(t, "names", strings.Join(got.Names(), ""), "abcdefghijklmnop")
	expect(t, "count", got.Count(), 18)
}

func TestACallThatNamesItsNodesLeavesOutNone(t *testing.T) {
	table := tableWith(nil, dead(2, "b"))
	var cache LeftOutCache
	named := &Selector{IDs: []peer.ID{{2}}}

	expect(t, "a call to all", cache.Of(now, table, &Selector{}).Count(), 1)
	expect(t, "a call to b", cache.Of(now, table, named).Count()+len(table.Unselected(now, named)), 0)
}
