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

func (s *story) sendToMember(member int) {
	s.emit(protocol.SendTo{Owner: protocol.OwnerDirectory, Peer: infoOf(member), Msg: protocol.Cancel{}})
}

func TestAMessageTakesAnOpenLinkUnlessItNeedsAFreshOne(t *testing.T) {
	s := newStory(t)
	s.accept(6, protocol.LinkPool, infoOf(6))
	s.sendToMember(1)
	s.sendToMember(6)
	s.emit(protocol.KeepOpen{Peers: []protocol.PeerInfo{infoOf(1), infoOf(6), {ID: peer.ID{99}}}})
	s.expect("both are sent without a dial", count[protocol.Cancel](s) == 2 && count[protocol.Dial](s) == 0)
	s.emit(protocol.SendTo{Peer: protocol.PeerInfo{ID: infoOf(1).ID}, Msg: protocol.Cancel{}, Fresh: true})
	s.expect("the peer is dialed at the address in its entry", count[protocol.Dial](s) == 1)
	s.emit(protocol.SendTo{Peer: protocol.PeerInfo{ID: peer.ID{99}}, Msg: protocol.Cancel{}})
	s.expect("a node without an address is not dialed", count[protocol.Dial](s) == 0)
}

func TestABoundedQueueWaitsForADial(t *testing.T) {
	s := newStory(t)
	for range s.cfg.PoolQueue + 1 {
		s.sendToMember(6)
	}
	s.sendToMember(7)
	dials := s.dials(protocol.OwnerCalls)
	s.give(protocol.DialFailed{Tag: dials[1].Tag, Why: protocol.DialRefused})
	s.connect(6, dials[0], infoOf(6))
	s.expect("a full queue is sent", count[protocol.Cancel](s) == s.cfg.PoolQueue)

	large := protocol.GroupUpdate{Update: protocol.StateUpdate{Put: largeEntries(protocol.MaxGroupUpdate / 4)}}
	for range 20 {
		s.emit(protocol.SendTo{Owner: protocol.OwnerState, Peer: infoOf(7), Msg: large})
	}
	s.sendToMember(7)
	fitting := 2 + (protocol.MaxGroupUpdate-1)/large.Update.Size() // the one that causes the dial does not count
	waiting, _ := s.pool.entries.Get(infoOf(7).ID)
	s.expect("only updates are also limited in bytes", len(waiting.queue) == fitting+1)
}

func TestAFullPoolMakesRoomOnlyForAMessage(t *testing.T) {
	s := newStory(t)
	s.cfg.PoolMax = 2
	s.pool.cfg.PoolMax = 2
	for _, member := range []int{20, 21, 22, 23, 24} {
		s.accept(protocol.LinkID(member), protocol.LinkPool, infoOf(member))
		s.pass(time.Millisecond)
	}
	s.expect("the oldest link beyond the limit is closed", s.hasClosed(22) && count[protocol.Hangup](s) == 1)
	s.emit(protocol.KeepOpen{Peers: []protocol.PeerInfo{infoOf(6)}})
	s.expect("no link is opened in advance", count[protocol.Dial](s) == 0)
	s.sendToMember(6)
	s.expect("a message closes the link that was idle longest", s.hasClosed(20) && count[protocol.Dial](s) == 1)
	s.sendToMember(7)
	s.sendToMember(8)
	s.expect("no running dial is given up", count[protocol.Dial](s) == 1)
}

func TestAPooledLinkStaysOpenWhileItIsUsed(t *testing.T) {
	direct := protocol.Gossip{ID: protocol.MsgID{Origin: infoOf(6).ID, Stream: 1, Seq: 1}, Direct: true}
	for name, use := range map[string]func(*story){
		"nothing":            func(*story) {},
		"a sent call":        func(s *story) { s.emit(protocol.Send{Link: 6, Msg: protocol.Call{}}) },
		"a received call":    func(s *story) { s.receive(6, protocol.Cancel{}) },
		"a direct broadcast": func(s *story) { s.receive(6, direct) },
		"a state group":      func(s *story) { s.receive(6, protocol.StateDigest{Group: "g"}) },
		"a long transfer":    func(s *story) { s.give(protocol.LinkBusy{Link: 6}) },
		"planned calls":      func(s *story) { s.emit(protocol.KeepOpen{Peers: []protocol.PeerInfo{infoOf(6)}}) },
	} {
		s := newStory(t)
		s.sendToMember(6)
		s.connect(6, s.dials(protocol.OwnerCalls)[0], infoOf(6))
		s.pass(s.cfg.PoolIdle / 2)
		use(s)
		s.pass(s.cfg.PoolIdle / 2)
		s.expect("only an unused link closes; it carried "+name, s.hasClosed(6) == (name == "nothing"))
	}
}

// Two nodes have dialed each other, and the second link ends.
func TestTheEndOfASpareLinkKeepsTheFirst(t *testing.T) {
	s := newStory(t)
	s.accept(6, protocol.LinkPool, infoOf(6))
	s.accept(7, protocol.LinkPool, infoOf(6))
	s.give(protocol.LinkDown{Link: 7, Why: protocol.DownClosed})
	s.sendToMember(6)
	s.expect("a message takes the first link", count[protocol.Cancel](s) == 1)
	s.give(protocol.LinkDown{Link: 6, Why: protocol.DownClosed})
	s.sendToMember(6)
	s.expect("without it, the member is dialed", len(s.dials(protocol.OwnerCalls)) == 1)
}
