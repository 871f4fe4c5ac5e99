package hyparview

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestRepeatedCoolDownsDoubleUpToALimitAndAreForgottenLater(t *testing.T) {
	s := withPeers(t, 5)
	for _, seconds := range []time.Duration{10, 20, 40, 60, 60} {
		s.failed(s.now, infoOf(9))
		s.expect("the cool-down doubles", s.coolsFor(9, seconds*time.Second))
		s.expect("it has a random part", s.isCooling(s.now.Add(seconds*time.Second), infoOf(9).ID))
	}
	s.wait(3 * time.Minute)
	s.failed(s.now, infoOf(9))
	s.expect("it is short after a quiet time", s.coolsFor(9, s.cfg.CoolDown))
	s.countShuffles()
	s.expect("it is deleted", s.cooling.Len() == 0)
}

func TestTheCoolDownThatEndsFirstMakesRoom(t *testing.T) {
	s := newSingle(t)
	s.startCoolDown(s.now, infoOf(9).ID, time.Second, alive)
	for i := range coolingMax {
		s.startCoolDown(s.now, peer.ID{1, byte(i >> 8), byte(i)}, time.Minute, alive)
	}
	s.expect("the short one is deleted", s.cooling.Len() == coolingMax && !s.cooling.Has(infoOf(9).ID))
}

func TestBothViewsTakeNewAddressesFromTheDirectory(t *testing.T) {
	s := withPeers(t, 5)
	s.stock(6, 40)
	members := infos(1, 40)
	for i := range members {
		members[i].Addrs = []string{"new"}
	}
	members[1].Incarnation--

	s.learn(members...)

	s.expect("both views are updated", s.find(1).peer.Addrs[0] == "new" && s.passive.Values()[0].info.Addrs[0] == "new")
	s.expect("an older entry changes nothing", s.find(2).peer.Addrs[0] == "p2:1")
}

func TestThePassiveViewKeepsTheNewestProcessOfEachName(t *testing.T) {
	s := withPeers(t, 5)
	hear := func(n byte, name string, incarnation uint64) {
		s.hearOf(s.now, protocol.PeerInfo{ID: peer.ID{n}, Name: name, Incarnation: incarnation, Addrs: []string{"a"}})
	}
	hear(11, "web", 1)
	hear(12, "web", 3)
	hear(12, "web", 1)
	hear(13, "web", 2)
	hear(14, s.self.Name, 9)
	hear(15, "p1", 9)
	s.hearOf(s.now, protocol.PeerInfo{ID: peer.ID{16}})
	s.expect("only process 12 stays", one(t, s.Passive()) == peer.ID{12})
}

func TestANodeThatMissesAShuffleReplyLeavesThePassiveView(t *testing.T) {
	s := withPeers(t, 5)
	s.stock(9, 9)
	s.SendFailed(s.now, infoOf(9).ID, protocol.ShuffleReply{}, &s.out)
	s.expect("it is removed", !s.isPassive(9))
}

func TestAReportThatAPeerIsDownStartsNoCoolDown(t *testing.T) {
	s := withPeers(t, 5)
	s.Forget(s.now, infoOf(1).ID, 1, &s.out)
	s.expect("only the link decides", s.cooling.Len() == 0)
}

func TestAByeNamesOnlyAFewNodes(t *testing.T) {
	s := newContact(t, 0, 20)
	s.expect("it sends eight", len(one(t, sent[protocol.Bye](s.join(90))).Peers) == s.cfg.Redirect)
	s = withPeers(t, 5)
	s.from(1, protocol.Bye{Why: protocol.ByeEvicted, Peers: infos(11, 19)})
	s.expect("it takes eight", s.isPassive(18) && !s.isPassive(19))
}

func TestAFailureAppliesToTheHighestIncarnationUntilItsCoolDownEnds(t *testing.T) {
	s := withPeers(t, 5)
	later := infoOf(9)
	later.Incarnation = 5
	s.failed(s.now, later)
	s.failed(s.now, infoOf(9))
	s.hearOf(s.now, later)
	s.expect("it is still down", !s.isPassive(9))
	s.wait(time.Minute)
	s.hearOf(s.now, later)
	s.expect("it can be added again", s.isPassive(9))
}
