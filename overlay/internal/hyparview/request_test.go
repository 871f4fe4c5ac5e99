package hyparview

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheReasonOfARefusalDecidesTheCoolDown(t *testing.T) {
	cfg := Default()
	for why, want := range map[protocol.RefuseWhy]time.Duration{
		protocol.RefuseFull: cfg.RefusalWait, protocol.RefuseAlready: cfg.RefusalWait,
		protocol.RefuseCoolDown: cfg.CoolDown, protocol.RefuseLeaving: cfg.CoolDown, 200: cfg.CoolDown,
	} {
		s := withPeers(t, 2)
		s.stock(10, 10)
		out := s.receive(s.ask(9), infoOf(9), protocol.Refuse{Why: why})
		s.expect(fmt.Sprint("the cool-down takes ", want), s.coolsFor(9, want))
		s.expect("only a full node is stored", s.isPassive(9) == (why == protocol.RefuseFull))
		s.expect("the next request waits for the tick", len(dialsIn(out)) == 0)
	}
}

func TestAFailedRequestIsReplacedAtOnceOnlyBelowTheFloor(t *testing.T) {
	for name, c := range map[string]struct {
		fail    func(*single)
		isAlive bool
	}{
		"closed":      {func(s *single) { s.endLink(s.ask(9), protocol.DownClosed) }, true},
		"reset":       {func(s *single) { s.endLink(s.ask(9), protocol.DownReset) }, false},
		"local limit": {func(s *single) { s.failDial(s.dialTo(9, forNeighbor), protocol.DialLocal) }, true},
		"refused":     {func(s *single) { s.failDial(s.dialTo(9, forNeighbor), protocol.DialRefused) }, false},
		"silent": {func(s *single) {
			s.ask(9)
			s.wait(s.cfg.RequestTimeout)
		}, false},
	} {
		for peers, dials := range map[byte]int{3: 1, 4: 0} {
			s := withPeers(t, peers)
			s.stock(9, 10)
			c.fail(s)
			s.expect(name+": only a living node stays in the passive view", s.isPassive(9) == c.isAlive)
			s.expect(fmt.Sprintf("%s: %d dials follow", name, dials), len(s.dials) == dials)
		}
	}
}

// With an odd number of nodes, one place stays free forever.
func TestANearlyFullNodeAsksLessOftenUntilItsPeersChange(t *testing.T) {
	for _, change := range []func(*single){
		func(s *single) { s.endLink(1, protocol.DownReset) },
		func(s *single) { s.from(1, protocol.Bye{Why: protocol.ByeEvicted}) },
		func(s *single) { s.learn(infos(1, 5)...) },
		func(s *single) { s.join(5) },
	} {
		s := withPeers(t, 4)
		for n := byte(11); n < 17; n++ {
			s.receive(s.ask(n), infoOf(n), protocol.Refuse{Why: protocol.RefuseFull})
		}
		s.wait(s.cfg.RefillEvery)
		s.expect("the next tick is late", s.refillAt.Sub(s.now) == s.cfg.RefillSlowest)

		change(s)
		s.expect("ticks are frequent", s.refillAt.Sub(s.now) <= s.cfg.RefillEvery && s.refillWait == s.cfg.RefillEvery)
	}
}

func TestOnlyANodeInAHurryAsksAgainWithoutATick(t *testing.T) {
	for _, c := range []struct {
		peers, members byte
		hurries        bool
	}{{0, 20, true}, {2, 5, true}, {2, 20, false}} {
		for _, response := range []protocol.Message{protocol.Accept{}, protocol.Refuse{Why: protocol.RefuseFull}} {
			s := withPeers(t, c.peers)
			s.members = entries(infos(1, c.members))
			s.receive(s.ask(4), infoOf(4), response)
			s.expect(fmt.Sprintf("%+v after %T", c, response), (len(s.dials) > 0) == c.hurries)
		}
	}
}

func TestANodeWithoutPeersIgnoresCoolDownsAtATick(t *testing.T) {
	s := withPeers(t, 1)
	s.expect("it waits", len(dialsIn(s.from(1, protocol.Bye{Why: protocol.ByeEvicted}))) == 0)
	_, out := s.acceptDial(one(t, dialsIn(s.wait(s.cfg.RefillEvery))), infoOf(1))
	s.expect("it asks its former peer", sends[protocol.Neighbor](out))
}

// The other named nodes are nearby, so links to them would shorten no path.
func TestInALargeClusterOnlyTheFirstNodeOfAByeIsPreferred(t *testing.T) {
	s := nearlyFull(t)
	s.receive(s.ask(9), infoOf(9), protocol.Refuse{Why: protocol.RefuseFull, Peers: infos(210, 210)})
	s.expect("it ignores the nodes of a refusal", !s.isPassive(210))

	s.from(1, protocol.Bye{Why: protocol.ByeEvicted, Peers: infos(211, 212)})
	dials := dialsIn(s.wait(s.cfg.RefillEvery))
	s.expect("it asks node 211 and a member", dials[0].Expect == infoOf(211).ID && dials[1].Expect != infoOf(212).ID)
}

func TestAnOverloadedNodeIsContentWithThreePeers(t *testing.T) {
	for peers, asks := range map[byte]bool{2: true, 3: false} {
		s := withPeers(t, peers)
		s.SetLevel(overload.Level{IsStrained: true})
		s.stock(9, 9)
		s.expect("it asks only with fewer", (len(dialsIn(s.wait(s.cfg.RefillEvery))) > 0) == asks)
	}
}

func TestAnOverloadStretchesTheTimeouts(t *testing.T) {
	s := withPeers(t, 3)
	s.SetLevel(overload.Level{IsStrained: true})
	s.expect("a dial has more time", s.dialTo(7, forProbe).Timeout > s.cfg.DialTimeout)
	s.ask(8)
	s.connectFrom(infoOf(9))
	s.followReferral(s.now, infoOf(10).ID)
	s.expect("all waits last longer", !hangsUp(s.wait(4*s.cfg.RequestTimeout)) && s.isReferred())
}

func TestRequestsAreWithdrawnWhenTheViewIsFullOrTheNodeLeaves(t *testing.T) {
	s := withPeers(t, 4)
	request := s.ask(8)
	bridge, _ := s.acceptDial(s.dialTo(9, forBridge), infoOf(9))
	s.expect("only the bridge is still wanted", one(t, outputs[protocol.Hangup](s.join(5))).Link == request)
	s.Leave(s.now, &s.out)
	s.expect("it withdraws the bridge too", s.find(bridge).state == stateClosing)
}

func TestAByeEndsARequestOfEitherSide(t *testing.T) {
	s := withPeers(t, 2)
	bye := protocol.Bye{Why: protocol.ByeTrimmed}
	s.expect("it closes an idle link", hangsUp(s.receive(s.connectFrom(infoOf(8)), infoOf(8), bye)))
	s.expect("it takes a Bye for a refusal", hangsUp(s.receive(s.ask(9), infoOf(9), bye)) && s.coolsFor(9, time.Second))
}

func TestAByeIsRepairedAtOnceIfThePeerLeavesOrOnlyOneRemains(t *testing.T) {
	for peers, why := range map[byte]protocol.ByeWhy{5: protocol.ByeLeaving, 2: protocol.ByeEvicted} {
		s := withPeers(t, peers)
		s.stock(10, 30)
		dials := dialsIn(s.from(1, protocol.Bye{Why: why, Peers: infos(9, 9)}))
		s.expect("it asks the named node", len(dials) > 0 && dials[0].Expect == infoOf(9).ID)
		s.expect("it stores only a peer that stays", s.isPassive(1) == (why == protocol.ByeEvicted))
		one(t, outputs[protocol.NeighborDown](s.endLink(1, protocol.DownClosed)))
	}
}

func TestANodeThatLeavesIntroducesItsPeersInPairs(t *testing.T) {
	s := withPeers(t, 2)
	byes := sent[protocol.Bye](s.step(func(out *protocol.Out) { s.Leave(s.now, out) }))
	s.expect("each gets the other", one(t, byes[0].Peers).Name == "p2" && one(t, byes[1].Peers).Name == "p1")
}

func TestBridgesAndSwapsThatAreBeingOpenedHaveALimit(t *testing.T) {
	s := withPeers(t, 5)
	for _, p := range []protocol.PeerInfo{s.self, infoOf(1), {ID: peer.ID{7}}, infoOf(8), infoOf(8)} {
		s.Bridge(s.now, p, &s.out)
	}
	s.expect("it dials only node 8", one(t, s.dials).peer.Name == "p8")
	for _, p := range infos(11, 15) {
		s.failed(s.now, p)
		s.Bridge(s.now, p, &s.out)
		p.Incarnation++
		s.Swap(s.now, p, &s.out)
	}
	s.expect("it opens two bridges and one swap", s.pendingFor(forBridge) == 2 && s.pendingFor(forSwap) == 1)
}

// The bridge may be the only link between two parts of the cluster.
func TestABridgeLastsForItsTimeAndThenReplacesAnotherPeer(t *testing.T) {
	s := withPeers(t, 5)
	for _, p := range infos(11, 40) {
		s.receive(s.connectFrom(p), p, protocol.Neighbor{Self: p, Bridge: true})
		s.wait(s.cfg.BridgeFor - 1)
		s.expect("the bridge is an extra link", s.Degree() == 6)
		s.wait(1)
		s.expect("another peer is evicted", s.Degree() == 5 && s.active.Has(p.ID))
	}
}

func TestOnlyAJoinEvictsAPeerOfASettledNodeOrStartsWalks(t *testing.T) {
	s := withPeers(t, 5)
	s.expect("a Neighbor starts no walk", !sends[protocol.ForwardJoin](s.out.List))
	s = newContact(t, 5, 60)
	out := s.receive(s.connectFrom(infoOf(90)), infoOf(90), protocol.Neighbor{Self: infoOf(90)})
	s.expect("a Neighbor is refused", one(t, sent[protocol.Refuse](out)).Why == protocol.RefuseFull)
}

func TestANodeMayEvictAPeerAfterItsOwnFailureOrAnOldEviction(t *testing.T) {
	s := withPeers(t, 5)
	s.failed(s.now, infoOf(8))
	s.startCoolDown(s.now.Add(-time.Minute), infoOf(9).ID, s.cfg.CoolDown, alive)
	for _, p := range infos(8, 9) {
		out := s.receive(s.connectFrom(p), p, protocol.Neighbor{Self: p, High: true})
		s.expect("it accepts "+p.Name, sends[protocol.Accept](out))
	}
}

func TestOnlyAnOwnDialOfTheSameNodeCountsAsSimultaneous(t *testing.T) {
	s := newSingle(t)
	s.ask(200)
	for range 2 {
		s.expect("it accepts another node with a higher ID", sends[protocol.Accept](s.join(201)))
	}
}

func TestAnAcceptedRequestIsWithdrawnIfItsPlaceOrNameWasTaken(t *testing.T) {
	s := withPeers(t, 5)
	d := s.dialTo(9, forBridge)
	for _, p := range infos(11, 12) {
		s.receive(s.connectFrom(p), p, protocol.Neighbor{Self: p, Bridge: true})
	}
	s.expect("there is no third bridge", hangsUp(s.respond(d, 9, protocol.Accept{})) && s.isPassive(9))

	s = withPeers(t, 2)
	older := protocol.PeerInfo{ID: peer.ID{9}, Name: "p1"}
	s.expect("the newer process stays", hangsUp(s.receive(s.ask(9), older, protocol.Accept{Self: older})))
}

func TestOfTwoProcessesWithOneNameAndStartTheHigherIDStays(t *testing.T) {
	s := newSingle(t)
	for _, n := range []byte{2, 3, 1} {
		p := infoOf(n)
		p.Name = "web"
		s.receive(s.connectFrom(infoOf(n)), p, protocol.Neighbor{Self: p})
	}
	s.expect("the refusal names process 3", one(t, one(t, sent[protocol.Refuse](s.out.List)).Peers).ID == peer.ID{3})
}

func TestALinkWithAWrongNodeIDIsClosed(t *testing.T) {
	s := newSingle(t)
	_, out := s.acceptDial(s.dialTo(8, forNeighbor), infoOf(9))
	s.expect("it closes a dialed link", hangsUp(out))
	out = s.receive(s.connectFrom(infoOf(8)), infoOf(8), protocol.Join{Self: infoOf(9)})
	s.expect("it closes an accepted link", hangsUp(out))
}

func TestANodeThatLeavesOpensNoConnection(t *testing.T) {
	s := withPeers(t, 2)
	s.stock(11, 20)
	d := s.dialTo(7, forNeighbor)
	s.Leave(s.now, &s.out)
	s.failDial(d, protocol.DialRefused)
	s.Bridge(s.now, infoOf(8), &s.out)
	s.Swap(s.now, infoOf(9), &s.out)
	s.expect("it dials no node", len(s.dials) == 0)
}

func TestAProbeDoesNotDelayARequestToTheSameNode(t *testing.T) {
	s := withPeers(t, 2)
	s.stock(9, 9)
	s.dialTo(9, forProbe)
	_, out := s.acceptDial(one(t, dialsIn(s.wait(s.cfg.RefillEvery))), infoOf(9))
	s.expect("it asks", sends[protocol.Neighbor](out))
}

func TestANodeWithOnePeerPrefersThePassiveViewEvenInALargeCluster(t *testing.T) {
	s := withPeers(t, 1)
	s.members = entries(infos(1, 60))
	s.stock(90, 90)
	s.expect("it asks node 90", dialsIn(s.wait(s.cfg.RefillEvery))[0].Expect == infoOf(90).ID)
}
