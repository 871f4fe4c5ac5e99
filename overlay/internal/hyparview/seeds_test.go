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
