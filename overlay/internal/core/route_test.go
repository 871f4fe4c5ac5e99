package core

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAGapIsReportedBetweenTheBroadcastsAroundIt(t *testing.T) {
	now := time.Unix(1000, 0)
	c := New(Default(), protocol.Entry{ID: peer.ID{1}, Name: "a", Addrs: []string{"127.0.0.1:1"}}, rand.New(rand.NewPCG(1, 1)), now)
	origin := peer.ID{2}
	at := func(seq uint64) protocol.DeliverBody {
		return protocol.DeliverBody{ID: protocol.MsgID{Origin: origin, Stream: 1, Seq: seq}, Body: protocol.CastBody{}}
	}
	c.outer = nil
	c.inner.Add(at(3))
	c.inner.Add(protocol.Gap{Origin: origin, Stream: 1, Count: 1})
	c.inner.Add(at(5))
	c.route(now)
	var got []uint64
	for _, o := range c.outer {
		switch o := o.(type) {
		case protocol.Deliver:
			got = append(got, o.ID.Seq)
		case protocol.Gap:
			got = append(got, 0)
		}
	}
	if len(got) != 3 || got[0] != 3 || got[1] != 0 || got[2] != 5 {
		t.Errorf("the order is %v, want 3, the gap (0), 5", got)
	}
}

func TestTheCacheIsSmallOnlyWhileAllMembersHaveFlowControl(t *testing.T) {
	now := time.Unix(1000, 0)
	self := protocol.Entry{ID: peer.ID{1}, Name: "a", Addrs: []string{"127.0.0.1:1"}, VersionMax: protocol.VersionBatches}
	c := New(Default(), self, rand.New(rand.NewPCG(1, 1)), now)
	body := protocol.CastBody{Payload: make([]byte, 1<<20)}
	burst := func() int {
		for range 20 {
			c.tree.Publish(now, 1, body, &protocol.Out{})
		}
		return c.tree.Held() >> 20
	}
	c.learn(now)
	if held := burst(); held != 4 {
		t.Errorf("the cache has %d MiB", held)
	}
	old := &protocol.Member{Entry: &protocol.Entry{ID: peer.ID{2}, Name: "b", VersionMax: protocol.VersionBatches - 1}, Status: protocol.StatusAlive}
	c.membersChanged(now, protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeUp, Member: old}}})
	if held := burst(); held != 15 {
		t.Errorf("with an old member, the cache has %d MiB", held)
	}
}
