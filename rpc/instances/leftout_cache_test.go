package instances

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestACallDoesNotGetTheLeftOutMembersOfAnotherSelector(t *testing.T) {
	at := time.Now()
	down := &protocol.Member{
		Entry:  &protocol.Entry{ID: peer.ID{1}, Name: "down", Addrs: []string{"down:1"}},
		Status: protocol.StatusDown, Since: at.Add(-time.Hour),
	}
	table := Compare(at, &protocol.Roster{Members: []*protocol.Member{down}}, &List{}, NoRoll)
	for _, other := range []protocol.Selector{
		{Handler: "purge"}, {Group: "caches"}, {Zone: "b"}, {Tags: []protocol.Tag{{Key: "role", Value: "cache"}}},
	} {
		var cache LeftOutCache
		ofAll := cache.Of(at, table, &Selector{})
		if ofOther := cache.Of(at, table, &Selector{Selector: other}); ofAll.Count() != 1 || ofOther.Count() != 0 {
			t.Errorf("all nodes leave out %v, and %+v leaves out %v", ofAll, other, ofOther)
		}
	}
}

func TestTheCacheKeepsTablesAndSelectorsApartUpToItsLimit(t *testing.T) {
	var cache LeftOutCache
	cache.Of(now, tableWith(nil, dead(2, "b")), &Selector{})
	table := tableWith(nil, dead(2, "b"), dead(3, "c"))
	expect(t, "left out in the next table", cache.Of(now, table, &Selector{}).Count(), 2)

	for n, s := range []Selector{
		{Require: RequireAll}, {WholeWorkloads: true}, {Workload: "w"}, {Labels: map[string]string{"k": "v"}},
	} {
		cache.Of(now, table, &s)
		expect(t, fmt.Sprintf("entries after %+v", s), len(cache.known), n+2)
	}

	for n := range selectorsMax {
		cache.Of(now, table, &Selector{Workload: addr(n)})
	}
	expect(t, "entries at last", len(cache.known), selectorsMax)
}

func TestTheCacheExpiresWithTheOldestCrash(t *testing.T) {
	table := tableWith(nil, since(protocol.RecentlyDown-time.Second, dead(2, "b")), since(0, dead(3, "c")))
	var cache LeftOutCache
	cache.Of(now, table, &Selector{})

	expect(t, "left out", cache.Of(now.Add(time.Second), table, &Selector{}).Count(), 1)
}
