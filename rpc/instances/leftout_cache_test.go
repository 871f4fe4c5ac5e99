package instances

import (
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
	table := Compare(at, &protocol.Roster{Members: []*protocol.Member{down}}, &List{})
	for _, other := range []protocol.Selector{
		{Handler: "purge"}, {Group: "caches"}, {Zone: "b"}, {Tags: []protocol.Tag{{Key: "role", Value: "cache"}}},
	} {
		var cache LeftOutCache
		ofAll := cache.Of(at, table, &Selector{})
		if ofOther := cache.Of(at, table, &Selector{Selector: other}); ofAll.Count != 1 || ofOther.Count != 0 {
			t.Errorf("all nodes leave out %v, and %+v leaves out %v", ofAll, other, ofOther)
		}
	}
}
