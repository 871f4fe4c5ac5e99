package core

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestIdleLinksForCallsStayOpenLonger(t *testing.T) {
	p, began, out := pool{cfg: Default()}, time.Unix(1, 0), &protocol.Out{}
	open := func(id int, dialed, forCall bool) {
		who := protocol.PeerInfo{ID: peer.ID{byte(id)}}
		p.up(began, protocol.LinkUp{Link: protocol.LinkID(id), Peer: who, Dialed: dialed}, nil, out)
		p.used(began, who.ID, protocol.LinkID(id), forCall)
	}
	wantOpen := func(after time.Duration, want int) {
		t.Helper()
		measured := 0
		p.wake(began.Add(after), func(time.Time, protocol.LinkID, *protocol.Out) { measured++ }, out)
		if measured != want {
			t.Errorf("after %v, %d links stay open, want %d", after, measured, want)
		}
	}
	open(1, true, false)
	open(2, true, true)
	open(3, false, false)
	p.up(began, protocol.LinkUp{Link: 300, Peer: protocol.PeerInfo{ID: peer.ID{3}}, Dialed: true}, nil, out) // both have dialed
	wantOpen(20*time.Second, 4)
	wantOpen(time.Minute, 3)
	for id := 4; id < 200; id++ {
		open(id, true, true)
	}
	wantOpen(9*time.Minute, keptMax)
	wantOpen(10*time.Minute, 0)
}
