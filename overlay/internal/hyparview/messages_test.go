package hyparview

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestANodeIsAPeerOnlyAfterItHasAccepted(t *testing.T) {
	s := newSingle(t)
	d := one(t, outputs[protocol.Dial](s.learn(infoOf(1))))
	id, out := s.acceptDial(d, infoOf(1))
	if req := one(t, sent[protocol.Neighbor](out)); req.High || s.active.Len() != 0 {
		t.Fatal("the request has high priority, or the node is a peer before its response")
	}
	out = s.receive(id, infoOf(1), protocol.Accept{Self: infoOf(1)})
	if up := one(t, outputs[protocol.NeighborUp](out)); up.Link != id || up.Peer.ID != infoOf(1).ID {
		t.Fatalf("reported %+v", up)
	}
}

func TestAcceptIsSentBeforeNeighborUp(t *testing.T) {
	s := newSingle(t)
	id := s.connectFrom(infoOf(1))
	out := s.receive(id, infoOf(1), protocol.Join{Self: infoOf(1)})
	if _, ok := out[0].(protocol.Send).Msg.(protocol.Accept); !ok {
		t.Fatalf("the first output is %+v", out[0])
	}
	if _, ok := out[1].(protocol.NeighborUp); !ok {
		t.Fatalf("the second output is %+v", out[1])
	}
}

func TestOnlyIsolatedNodesWithSeveralRefusalsHaveHighPriority(t *testing.T) {
	for members := range byte(4) {
		s := newSingle(t)
		for n := range members {
			s.joinFrom(infoOf(n + 1))
		}
		s.refusals = 2*s.cfg.Requests - 1
		dials := outputs[protocol.Dial](s.learn(infoOf(50), infoOf(51)))
		for i, want := range []bool{false, members <= 1} {
			who := infoOf(dials[i].Expect[0])
			id, out := s.acceptDial(dials[i], who)
			if got := one(t, sent[protocol.Neighbor](out)).High; got != want {
				t.Errorf("with %d peers and %d refusals the high priority is %v", members, s.refusals, got)
			}
			s.receive(id, who, protocol.Refuse{Why: protocol.RefuseFull})
		}
	}
}

func TestAFullNodeNamesItsPeersToAJoiningNode(t *testing.T) {
	s, _ := fullNode(t)
	id := s.connectFrom(infoOf(9))
	out := s.receive(id, infoOf(9), protocol.Join{Self: infoOf(9)})
	no := one(t, sent[protocol.Refuse](out))
	if no.Why != protocol.RefuseFull || len(no.Peers) != 5 {
		t.Fatalf("refused with %+v", no)
	}
	if h := one(t, outputs[protocol.Hangup](out)); h.Link != id || !h.Flush {
		t.Fatalf("closed with %+v", h)
	}
	if !s.passive.Has(infoOf(9).ID) {
		t.Fatal("the refused node is not in the passive view")
	}
}

func TestAnEvictedPeerMovesToThePassiveViewAndHasACoolDown(t *testing.T) {
	s, _ := fullNode(t)
	id := s.connectFrom(infoOf(9))
	out := s.receive(id, infoOf(9), protocol.Neighbor{Self: infoOf(9), High: true})
	if len(sent[protocol.Accept](out)) != 1 {
		t.Fatal("a request of high priority was not accepted")
	}
	bye := one(t, sent[protocol.Bye](out))
	if bye.Why != protocol.ByeEvicted || len(bye.Peers) < 4 || len(bye.Peers) > 8 || bye.Peers[0].ID != infoOf(9).ID {
		t.Fatalf("sent %+v", bye)
	}
	gone := one(t, outputs[protocol.NeighborDraining](out))
	if len(outputs[protocol.NeighborDown](out)) != 0 || !s.passive.Has(gone.Peer) || s.active.Has(gone.Peer) {
		t.Fatal("the evicted peer does not drain, or is not in the passive view")
	}
	out = s.wait(time.Second)
	if h := one(t, outputs[protocol.Hangup](out)); h.Link != gone.Link || !h.Flush {
		t.Fatalf("after draining the output is %+v", h)
	}
	if down := one(t, outputs[protocol.NeighborDown](out)); down.Why != "replaced_by_other_peer" {
		t.Fatalf("the reason is %q", down.Why)
	}
	if out = s.endLink(gone.Link, protocol.DownHungUp); len(out) != 0 {
		t.Fatalf("its LinkDown caused %+v", out)
	}
	// The node has a free place, and knows only the evicted peer. It asks it after the cool-down.
	s.endLink(id, protocol.DownReset)
	if out = s.wait(8 * time.Second); len(outputs[protocol.Dial](out)) != 0 {
		t.Fatal("the node was asked during its cool-down")
	}
	if out = s.wait(10 * time.Second); len(outputs[protocol.Dial](out)) == 0 {
		t.Fatal("the node was not asked after its cool-down")
	}
}

func TestAFailedPeerDoesNotMoveToThePassiveView(t *testing.T) {
	s, links := fullNode(t)
	out := s.endLink(links[2], protocol.DownReset)
	if down := one(t, outputs[protocol.NeighborDown](out)); down.Why != protocol.DownFailed || down.Down != protocol.DownReset {
		t.Fatalf("reported %+v", down)
	}
	s.learn(infoOf(3))
	if s.passive.Has(infoOf(3).ID) {
		t.Fatal("the failed peer is in the passive view")
	}
	back := infoOf(3)
	back.Incarnation = 2
	s.learn(back)
	if !s.passive.Has(infoOf(3).ID) && !s.isRequested(infoOf(3).ID) {
		t.Fatal("its next incarnation is not in the passive view")
	}
}

func TestABrokenLinkIsReplacedAtOnceAndAnEvictionAtTheNextTick(t *testing.T) {
	s, links := fullNode(t)
	s.learn(infoOf(20), infoOf(21), infoOf(22))
	out := s.receive(links[0], infoOf(1), protocol.Bye{Why: protocol.ByeEvicted})
	if len(outputs[protocol.Dial](out)) != 0 {
		t.Fatal("the link was replaced at once after an eviction")
	}
	out = s.wait(time.Second)
	d := one(t, outputs[protocol.Dial](out))
	_, _ = s.acceptDial(d, protocol.PeerInfo{ID: d.Expect, Addrs: d.Addrs})

	s, links = fullNode(t)
	s.learn(infoOf(20), infoOf(21), infoOf(22))
	one(t, outputs[protocol.Dial](s.endLink(links[0], protocol.DownReset)))
}

func TestMessagesAndTheEndOfAReplacedLinkAreIgnored(t *testing.T) {
	s := newSingle(t)
	old := s.joinFrom(infoOf(1))
	id := s.connectFrom(infoOf(1)) // the peer has lost the old link
	out := s.receive(id, infoOf(1), protocol.Neighbor{Self: infoOf(1)})
	if down := one(t, outputs[protocol.NeighborDown](out)); down.Link != old || down.Why != "the peer connected again" {
		t.Fatalf("reported %+v", down)
	}
	if up := one(t, outputs[protocol.NeighborUp](out)); up.Link != id {
		t.Fatalf("reported %+v", up)
	}
	if out = s.receive(old, infoOf(1), protocol.Bye{Why: protocol.ByeEvicted}); len(outputs[protocol.Ignored](out)) != 1 || !s.active.Has(infoOf(1).ID) {
		t.Fatal("a message over the old link had an effect")
	}
	if out = s.endLink(old, protocol.DownReset); len(out) != 0 || !s.active.Has(infoOf(1).ID) {
		t.Fatal("the end of the old link had an effect")
	}
}

func TestOfTwoConnectionsTheOneOfTheLowerIDStays(t *testing.T) {
	for _, other := range []byte{50, 150} { // lower and higher than the ID of the node, which is 100
		s := newSingle(t)
		d := one(t, outputs[protocol.Dial](s.learn(infoOf(other))))
		ours, _ := s.acceptDial(d, infoOf(other))
		theirs := s.connectFrom(infoOf(other))
		out := s.receive(theirs, infoOf(other), protocol.Neighbor{Self: infoOf(other)})
		if other < 100 {
			if up := one(t, outputs[protocol.NeighborUp](out)); up.Link != theirs {
				t.Fatalf("reported %+v", up)
			}
			if h := one(t, outputs[protocol.Hangup](out)); h.Link != ours {
				t.Fatalf("closed %+v", h)
			}
			continue
		}
		if no := one(t, sent[protocol.Refuse](out)); no.Why != protocol.RefuseAlready {
			t.Fatalf("the reason of the refusal is %v", no.Why)
		}
		out = s.receive(ours, infoOf(other), protocol.Accept{Self: infoOf(other)})
		if up := one(t, outputs[protocol.NeighborUp](out)); up.Link != ours {
			t.Fatalf("reported %+v", up)
		}
		late := s.connectFrom(infoOf(other)) // a delayed request from the same time
		if no := one(t, sent[protocol.Refuse](s.receive(late, infoOf(other), protocol.Neighbor{Self: infoOf(other)}))); no.Why != protocol.RefuseAlready {
			t.Fatalf("the reason of the second refusal is %v", no.Why)
		}
		s.wait(2 * time.Second)
		again := s.connectFrom(infoOf(other)) // a request from later: the other node has lost the link
		if len(sent[protocol.Accept](s.receive(again, infoOf(other), protocol.Neighbor{Self: infoOf(other)}))) != 1 {
			t.Fatal("a node that has lost its link is refused")
		}
	}
}

func TestARequestWithoutAResponseIsWithdrawn(t *testing.T) {
	s := newSingle(t)
	d := one(t, outputs[protocol.Dial](s.learn(infoOf(1))))
	id, _ := s.acceptDial(d, infoOf(1))
	out := s.wait(500 * time.Millisecond)
	if one(t, sent[protocol.Bye](out)); one(t, outputs[protocol.Hangup](out)).Link != id {
		t.Fatal("the request was not withdrawn")
	}
	out = s.receive(id, infoOf(1), protocol.Accept{Self: infoOf(1)})
	if s.active.Len() != 0 || len(outputs[protocol.Ignored](out)) != 1 {
		t.Fatal("a late Accept had an effect")
	}
}

func TestUnexpectedMessagesAreIgnored(t *testing.T) {
	s, links := fullNode(t)
	idle := s.connectFrom(infoOf(9))
	for name, out := range map[string][]protocol.Output{
		"accept":        s.receive(links[0], infoOf(1), protocol.Accept{Self: infoOf(1)}),
		"refuse":        s.receive(links[0], infoOf(1), protocol.Refuse{Why: protocol.RefuseFull}),
		"request":       s.receive(links[0], infoOf(1), protocol.Neighbor{Self: infoOf(1), High: true}),
		"shuffle reply": s.receive(links[0], infoOf(1), protocol.ShuffleReply{Peers: []protocol.PeerInfo{infoOf(30)}}),
		"walk":          s.receive(idle, infoOf(9), protocol.ForwardJoin{Joiner: infoOf(31), TTL: 3}),
		"shuffle":       s.receive(idle, infoOf(9), protocol.Shuffle{Origin: infoOf(9), TTL: 3, Peers: []protocol.PeerInfo{infoOf(32)}}),
		"own walk":      s.receive(links[0], infoOf(1), protocol.ForwardJoin{Joiner: infoOf(100), TTL: 3}),
		"forged":        s.receive(idle, infoOf(9), protocol.Neighbor{Self: infoOf(8), High: true}),
		"unknown link":  s.receive(999, infoOf(9), protocol.Join{Self: infoOf(9)}),
	} {
		if len(outputs[protocol.Ignored](out)) != 1 {
			t.Errorf("%s: outputs %+v", name, out)
		}
	}
	if s.active.Len() != 5 || s.passive.Len() != 0 {
		t.Fatalf("the views have %d and %d nodes, want 5 and 0", s.active.Len(), s.passive.Len())
	}
}

func TestTheTTLOfRandomWalksHasALimit(t *testing.T) {
	s, links := fullNode(t)
	c := one(t, sent[protocol.ForwardJoin](s.receive(links[0], infoOf(1), protocol.ForwardJoin{Joiner: infoOf(9), TTL: 255})))
	if c.TTL >= s.cfg.ARWL {
		t.Fatalf("received a TTL of 255, sent %d", c.TTL)
	}
	sh := one(t, sent[protocol.Shuffle](s.receive(links[0], infoOf(1), protocol.Shuffle{Origin: infoOf(9), TTL: 255})))
	if sh.TTL >= s.cfg.ARWL {
		t.Fatalf("received a TTL of 255, sent %d", sh.TTL)
	}
}
