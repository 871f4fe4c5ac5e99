package hyparview

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// nearlyFull returns a node with one free place, among 200 members that started in the order of their numbers.
func nearlyFull(t *testing.T) *single {
	s := newSingle(t)
	var members []protocol.PeerInfo
	for n := byte(1); n <= 200; n++ {
		info := infoOf(n)
		info.Incarnation = uint64(n)
		members = append(members, info)
	}
	for _, info := range members[:4] {
		s.joinFrom(info)
	}
	s.learn(members...)
	return s
}

func TestOnlyARepairIsLimitedToThePassiveView(t *testing.T) {
	s := nearlyFull(t)
	for _, tick := range []bool{false, true} {
		others := 0
		for range 20 {
			if info, _ := s.nextToAsk(s.now, tick); !s.passive.Has(info.ID) {
				others++
			}
		}
		if (others > 0) != tick {
			t.Errorf("tick: %t; %d requests go to other members, want some only at a tick", tick, others)
		}
	}
}

func TestAReferredNodeOffersItsFreePlaceToThePreviousNewcomer(t *testing.T) {
	s := nearlyFull(t)
	s.self.Incarnation = 150
	s.contacts.referrer = infoOf(9).ID

	first, _ := s.nextToAsk(s.now, true)
	second, _ := s.nextToAsk(s.now, true)

	if first.ID != infoOf(149).ID || second.ID == first.ID {
		t.Errorf("it asks %s and %s, want member 149 and then another", first.Name, second.Name)
	}
}

// newContact returns a full node in a running cluster. Some of its peers have joined there.
func newContact(t *testing.T, joined, members byte) *single {
	s := withPeers(t, 5-joined)
	for n := range joined {
		s.join(5 - n)
	}
	s.learn(infos(1, members)...)
	s.wait(s.cfg.RefillEvery)
	return s
}

func TestASeedRefersANewcomerOnceAndThenAcceptsIt(t *testing.T) {
	s := newContact(t, 5, 60)
	out := s.join(90)
	s.expect("it names members", len(one(t, sent[protocol.Refuse](out)).Peers) == s.cfg.Redirect && hangsUp(out))
	s.expect("it accepts the second Join", sends[protocol.Accept](s.join(90)))
}

func TestOtherContactsInARunningClusterEvictAPeerAndStartNoWalks(t *testing.T) {
	for _, s := range []*single{newContact(t, 4, 60), newContact(t, 5, 20)} {
		out := s.join(90)
		s.expect("it makes room", sends[protocol.Accept](out) && sends[protocol.Bye](out))
		s.expect("it starts no walk", !sends[protocol.ForwardJoin](out))
	}
}

// referred returns a newcomer whose seed, node 1, has named other members, and its dials of those.
func referred(t *testing.T) (*single, []protocol.Dial) {
	s := newSingle(t)
	refusal := protocol.Refuse{Why: protocol.RefuseCoolDown, Peers: infos(11, 18)}
	return s, dialsIn(s.respond(one(t, s.discover(infoOf(1))), 1, refusal))
}

func TestAReferredNodeJoinsTheNamedMembers(t *testing.T) {
	s, dials := referred(t)
	s.expect("the refused Join does not count as one of three", len(dials) == 2 && s.contacts.spread == 1)
	id, out := s.acceptDial(dials[0], infoOf(11))
	s.expect("it sends a Join", sends[protocol.Join](out))

	s.receive(id, infoOf(11), protocol.Accept{Self: infoOf(11)})
	s.expect("it does not return to the seed", len(dialsIn(s.wait(s.cfg.RequestTimeout))) == 0)
}

func TestAReferredNodePrefersTheNamedMembersToMoreSeeds(t *testing.T) {
	s, dials := referred(t)
	s.discover(infos(1, 3)...)
	next := one(t, dialsIn(s.failDial(dials[0], protocol.DialRefused)))
	s.expect("it dials the next named member", next.Expect == infoOf(13).ID)
}

func TestAReferredNodeReturnsToItsSeedIfTheNamedMembersAreSilent(t *testing.T) {
	s, _ := referred(t)
	s.discover(infoOf(2), infoOf(1))
	s.expect("it dials the seed", one(t, dialsIn(s.wait(s.cfg.RequestTimeout))).Addrs[0] == "p1:1")
}
