package core

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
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

// A dial that gives up wastes the handshake, and the next call begins another one.
func TestOnlyALateNodeAwaitsASlowHandshake(t *testing.T) {
	for level, want := range map[overload.Level]bool{{}: false, {Score: 1}: true, {IsStrained: true}: true} {
		r := newRelay(t)
		r.core.setLevel(level)
		var out protocol.Out
		r.core.pool.dial(r.now, peer.ID{9}, []string{"10.0.0.99:1"}, nil, &out)
		if got := out.List[0].(protocol.Dial).IsPatient; got != want {
			t.Errorf("at the level %+v, the dial is patient: %v", level, got)
		}
	}
}
