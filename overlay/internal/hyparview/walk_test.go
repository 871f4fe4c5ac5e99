package hyparview

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAContactWithNewLinksStartsAWalkAtEachOtherPeer(t *testing.T) {
	s := withPeers(t, 3)
	s.expect("three walks start", len(sent[protocol.ForwardJoin](s.join(9))) == 3)
}

// In a mass start, most nodes have a free place. A link from the contact's own peer would add no new path.
func TestAWalkEndsAtAFreePlaceUnlessThatClosesATriangleInALargeCluster(t *testing.T) {
	for _, c := range []struct {
		members, hops byte
		ends          bool
	}{{60, 0, false}, {60, 1, true}, {20, 0, true}} {
		s := withPeers(t, 3)
		s.learn(infos(1, c.members)...)
		out := s.from(1, protocol.ForwardJoin{Joiner: infoOf(90), TTL: s.cfg.ARWL - c.hops})
		s.expect(fmt.Sprintf("%+v", c),
			(len(dialsIn(out)) == 1) == c.ends && sends[protocol.ForwardJoin](out) != c.ends)
	}
}

func TestAWalkLeavesItsNodeInThePassiveViewsHalfwayAndAtItsEnd(t *testing.T) {
	for ttl := range Default().ARWL {
		s := withPeers(t, 5)
		s.from(1, protocol.ForwardJoin{Joiner: infoOf(9), TTL: ttl})
		s.expect("only those two nodes store it", s.isPassive(9) == (ttl == 0 || ttl == s.cfg.PRWL))
	}
}

func TestAWalkGoesNeitherBackNorToItsOrigin(t *testing.T) {
	s := withPeers(t, 2)
	s.expect("it ends", !sends[protocol.ForwardJoin](s.from(1, protocol.ForwardJoin{Joiner: infoOf(2), TTL: 4})))
}

func TestOnlyAFullNodeSplitsAnEdgeAndOnlyOneAtATime(t *testing.T) {
	for _, s := range []*single{withPeers(t, 4), withPeers(t, 5)} {
		one(t, dialsIn(s.from(1, protocol.ForwardJoin{Joiner: infoOf(8)})))
		s.expect("a second walk causes no dial", len(dialsIn(s.from(1, protocol.ForwardJoin{Joiner: infoOf(9)}))) == 0)
	}
}

func TestWalksWithoutAUsableOriginAreIgnored(t *testing.T) {
	s := withPeers(t, 3)
	for _, msg := range []protocol.Message{
		protocol.ForwardJoin{Joiner: protocol.PeerInfo{ID: peer.ID{9}}},
		protocol.ForwardJoin{Joiner: protocol.PeerInfo{Addrs: []string{"a:1"}}},
		protocol.Shuffle{Origin: s.self},
		protocol.Shuffle{},
	} {
		one(t, outputs[protocol.Ignored](s.from(1, msg)))
	}
}

func TestANodeWalksForItselfOnlyBelowTheFloorWhenRequestsDoNotHelp(t *testing.T) {
	for situation, c := range map[string]struct {
		peers, others byte
		refusals      int
		walks         bool
	}{
		"too few nodes can be asked": {3, 1, 0, true},
		"several nodes have refused": {3, 9, 3, true},
		"its first requests run":     {3, 9, 0, false},
		"it knows no other node":     {3, 0, 3, false},
		"it is at the floor":         {4, 9, 3, false},
	} {
		s := withPeers(t, c.peers)
		s.stock(11, 10+c.others)
		s.refusals = c.refusals
		if got := sends[protocol.ForwardJoin](s.wait(s.cfg.RefillEvery)); got != c.walks {
			t.Errorf("%s: it walks: %t, want %t", situation, got, c.walks)
		}
		s.refillSoon(s.now)
		s.expect("an early tick starts no second walk", !sends[protocol.ForwardJoin](s.wait(s.cfg.RefillEvery-1)))
	}
}

// countShuffles returns how many shuffles the node starts in about 100 periods.
func (s *single) countShuffles() int {
	s.shuffleAt = s.now
	return len(sent[protocol.Shuffle](s.wait(100 * s.cfg.ShuffleEvery)))
}

func TestANodeShufflesRarelyWhileItsPassiveViewIsStockedWithMembers(t *testing.T) {
	s := withPeers(t, 5)
	s.expect("it shuffles without a member list", s.countShuffles() > 90)
	s.members = entries(infos(1, 15))
	s.expect("it shuffles with an empty view", s.countShuffles() > 90)
	s.stock(6, 15)
	calm := s.countShuffles()
	s.expect("it shuffles rarely with a stocked view", calm > 0 && calm < 50)
	s.stock(90, 90)
	s.expect("it shuffles with a node that is not a member", s.countShuffles() > 90)
	s.expect("only one probe runs", s.pendingFor(forProbe) == 1)
	s.SetLevel(overload.Level{IsStrained: true})
	s.expect("it does not shuffle in an overload", s.countShuffles() == 0)
}

func TestTheEndOfAShuffleStoresItsNodesAndRepliesOnlyWithThoseThatItHasMet(t *testing.T) {
	s := withPeers(t, 2)
	s.stock(7, 7)
	s.addPassive(infoOf(8), s.now)
	s.stock(8, 8)

	out := s.from(1, protocol.Shuffle{Origin: infoOf(9), Peers: infos(10, 10+protocol.MaxPeers)})

	reply, _ := one(t, outputs[protocol.SendTo](out)).Msg.(protocol.ShuffleReply)
	s.expect("it replies with its peers and node 8", len(reply.Peers) == 3)
	s.expect("it stores the nodes", s.isPassive(9) && s.isPassive(10) && !s.isPassive(10+protocol.MaxPeers))
}

func TestAShuffleReplyCountsOnlySoonAfterAShuffle(t *testing.T) {
	s := withPeers(t, 5)
	s.shuffle(s.now, &s.out)
	s.from(1, protocol.ShuffleReply{Peers: infos(10, 10+protocol.MaxPeers)})
	s.expect("it stores the nodes up to the limit", s.isPassive(10) && !s.isPassive(10+protocol.MaxPeers))

	s.wait(s.cfg.ShuffleEvery + 1)
	s.from(1, protocol.ShuffleReply{Peers: infos(9, 9)})
	s.expect("it ignores a late reply", !s.isPassive(9))
}

func TestProbesBeginWithTheNodeThatWasMetLongestAgo(t *testing.T) {
	s := withPeers(t, 5)
	for i, p := range infos(11, 18) {
		s.addPassive(p, s.now.Add(time.Duration(i-10)*time.Minute))
	}
	probe := func(out *protocol.Out) { s.probe(s.now, out) }
	for _, p := range infos(11, 18) {
		d := one(t, dialsIn(s.step(probe)))
		s.expect("it probes "+p.Name, d.Expect == p.ID)
		s.acceptDial(d, p)
	}
	s.expect("it probes no node that it has just met", len(s.step(probe)) == 0)
}
