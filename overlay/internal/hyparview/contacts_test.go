package hyparview

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheListOfContactsHasALimitAndNoDuplicates(t *testing.T) {
	s := newSingle(t)
	list := []protocol.PeerInfo{{}, infoOf(1), infoOf(1)}
	for i := range contactsMax {
		list = append(list, protocol.PeerInfo{Addrs: []string{fmt.Sprint(i)}})
	}
	s.discover(list...)
	s.expect("the first distinct contacts stay", len(s.contacts.list) == contactsMax && s.contacts.list[1].key == "0")
}

// Nodes that start together must not all dial at the same moment.
func TestOnlyTheFirstContactsWaitForARandomTime(t *testing.T) {
	s := newSingle(t)
	s.discover()
	s.Contacts(s.now, []protocol.Contact{{Addrs: []string{"a:1"}}}, &s.out)
	s.expect("it waits", len(dialsIn(s.out.List)) == 0 && len(dialsIn(s.learn())) == 0)
	one(t, dialsIn(s.wait(s.cfg.StartJitter)))

	s.Contacts(s.now, []protocol.Contact{{Addrs: []string{"b:1"}}}, &s.out)
	s.expect("it dials a later contact at once", len(s.dials) == 2)
}

// Its peers may be other new nodes, which would otherwise form a cluster of their own.
func TestANewNodeJoinsItsContactsEvenIfItHasPeers(t *testing.T) {
	s := withPeers(t, 2)
	dials := s.discover(infos(11, 19)...)
	s.expect("it dials three contacts", len(dials) == 3)
	s.expect("it dials no fourth", len(dialsIn(s.failDial(dials[0], protocol.DialRefused))) == 0)
}

func TestANewNodeWithOneContactJoinsAtTwoOtherMembers(t *testing.T) {
	s := newSingle(t)
	s.respond(one(t, s.discover(infoOf(1))), 1, protocol.Accept{Self: infoOf(1)})
	s.learn(infos(1, 20)...)
	s.expect("two of three requests are Joins", len(s.dials) == 3 && s.pending((*attempt).sendsJoin) == 2)
}

func TestANodeThatWasFullJoinsNoMoreContacts(t *testing.T) {
	s := withPeers(t, 4)
	s.respond(one(t, s.discover(infos(11, 13)...)), 11, protocol.Accept{Self: infoOf(11)})
	s.expect("a lost link causes no Join", len(dialsIn(s.endLink(1, protocol.DownReset))) == 0)
}

func TestAContactIsNotDialedWhileItIsBeingJoinedOrIsAPeer(t *testing.T) {
	s := newSingle(t)
	d := one(t, s.discover(infoOf(1)))
	s.expect("a slow dial is not repeated", len(dialsIn(s.wait(3*time.Second))) == 0)
	s.respond(d, 1, protocol.Accept{Self: infoOf(1)})
	s.learn(infoOf(1), s.self)
	s.expect("a cluster of two nodes is quiet", len(s.wait(time.Minute)) == 0)

	again := dialsIn(s.endLink(1, protocol.DownReset))
	s.expect("the contact counts as new after the link broke", !one(t, again).IsPatient)
}

// The contact may be overloaded, and a second timeout would waste another handshake.
func TestAContactGetsMoreTimeForTheSecondJoin(t *testing.T) {
	s := newSingle(t)
	s.failDial(one(t, s.discover(infoOf(1))), protocol.DialTimeout)
	d := one(t, dialsIn(s.wait(2*time.Second)))
	s.acceptDial(d, infoOf(1))
	s.expect("it waits", d.IsPatient && !hangsUp(s.wait(9*s.cfg.RequestTimeout)))
}

func TestAnIsolatedNodeAsksForContactsLessAndLessOften(t *testing.T) {
	for _, knowOthers := range []func(*single){
		func(s *single) { s.stock(9, 9) },
		func(s *single) { s.members = entries(infos(9, 9)) },
		func(s *single) { s.discover(infoOf(9)) },
	} {
		s := withPeers(t, 1)
		knowOthers(s)
		count := func(d time.Duration) int { return len(outputs[protocol.ContactsWanted](s.wait(d))) }
		s.expect("it asks after 5, 10, 20, 40 and 80 s", count(80*time.Second) == 5)
		s.expect("then it asks once per minute", count(3*time.Minute) == 3)
		s.expect("it joins again", s.contacts.spread == s.cfg.Spread)
		s.joinFrom(infoOf(2))
		s.expect("it stops with two peers", count(2*time.Minute) == 0)
	}
}

func TestAConnectionToAContactThatMustNotBeAskedIsClosed(t *testing.T) {
	for why, meanwhile := range map[string]func(*single){
		"leaving":                     func(s *single) { s.Leave(s.now, &s.out) },
		"request already in progress": func(s *single) { s.dialTo(9, forNeighbor) },
		"active view is full":         func(s *single) { s.join(5) },
		"retried too early":           func(s *single) { s.failed(s.now, infoOf(9)) },
		"connected to itself":         func(s *single) { s.self = infoOf(9) },
	} {
		s := withPeers(t, 4)
		d := one(t, s.discover(infoOf(9)))
		meanwhile(s)
		_, out := s.acceptDial(d, infoOf(9))
		s.expect(why, one(t, outputs[protocol.Hangup](out)).Why == why)
	}
}

func TestANewNodeJoinsAtOtherMembersOnlyWhileItHasOnePeer(t *testing.T) {
	for _, peers := range []byte{0, 2} {
		s := withPeers(t, peers)
		s.stock(11, 20)
		s.discover(infoOf(9))
		s.expect("only the contact gets a Join", len(s.dials) == 3 && s.pending((*attempt).sendsJoin) == 1)
	}
}

// Twenty nodes get their contacts at the same moment, as in a deployment.
func TestNodesThatStartTogetherSpreadTheirFirstDials(t *testing.T) {
	const nodes = 20
	early := 0
	for seed := range uint64(nodes) {
		s := newSingle(t)
		s.rng = rand.New(rand.NewPCG(seed, 2))
		s.Contacts(s.now, []protocol.Contact{{Addrs: []string{"a:1"}}}, &s.out)
		early += len(dialsIn(s.wait(s.cfg.StartJitter / 2)))
	}
	if early < nodes/4 || early > nodes*3/4 {
		t.Errorf("%d of %d nodes dial in the first half of StartJitter, want about half", early, nodes)
	}
}
