package faults

import (
	"fmt"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// kind is a kind of fault. do returns false if the fault was not possible.
type kind struct {
	name string
	do   func(*Schedule) bool
}

// Names returns the names of all kinds of faults, with those of discovery and the lasting ones.
func Names() []string {
	names := []string{threeRegions, separateZones, firewall}
	for _, k := range kinds {
		names = append(names, k.name)
	}
	for _, d := range discoveries[1:] {
		names = append(names, d.name)
	}
	return names
}

var kinds = []kind{
	{"link broken", ofLink(func(s *Schedule, a, b *sim.Node) {
		s.world.Log("the links between %s and %s break", a, b)
		s.world.Break(a, b)
	})},
	{"link stalled", ofLink(func(s *Schedule, a, b *sim.Node) {
		d := s.between(50*time.Millisecond, 6*time.Second)
		s.world.Log("the links between %s and %s stall for %v", a, b, d)
		s.world.Stall(a, b, d)
	})},
	{"link flaps", ofLink(func(s *Schedule, a, b *sim.Node) {
		for i := range 5 {
			s.later(time.Duration(i)*2*time.Second, func() { s.world.Break(a, b) })
		}
	})},
	{"links are slow", func(s *Schedule) bool {
		s.world.SlowLinks(0.3, 300*time.Millisecond)
		return true
	}},
	{"cut", ofLink(func(s *Schedule, a, b *sim.Node) {
		s.world.Log("%s and %s cannot reach each other", a, b)
		s.world.Cut(a, b)
		s.later(s.duration(), func() { s.world.Mend(a, b) })
	})},
	{"cut in one direction", ofLink(func(s *Schedule, a, b *sim.Node) {
		s.world.Log("%s cannot reach %s", a, b)
		s.world.CutOneWay(a, b)
		s.later(s.duration(), func() { s.world.MendOneWay(a, b) })
	})},
	{"node cannot send, or cannot receive", ofNode((*Schedule).oneWay)},
	{"one node isolated", ofNode(func(s *Schedule, n *sim.Node) { s.partition([]*sim.Node{n}) })},
	{"half isolated", ofHalf((*Schedule).partition)},
	{"chain of partitions", (*Schedule).chain},
	{"links stall one after another", ofHalf((*Schedule).stallInTurn)},
	{"dials fail", func(s *Schedule) bool {
		s.world.FailDials(0.02, 0.05, 0.05)
		s.later(s.duration(), func() { s.world.FailDials(0, 0, 0) })
		return true
	}},
	{"high latency of one node", ofNode(func(s *Schedule, n *sim.Node) {
		s.world.Lag(n, s.between(10*time.Millisecond, 150*time.Millisecond))
		s.later(s.duration(), func() { s.world.Lag(n, 0) })
	})},
	{"slow node", ofFew(func(s *Schedule) bool { return s.slow <= s.Nodes/4 }, func(s *Schedule, n *sim.Node) {
		d := s.between(time.Millisecond, 15*time.Millisecond)
		s.world.Log("%s needs %v for each input", n, d)
		s.world.Slow(n, d)
		s.slow++
		s.later(s.duration(), func() { s.slow--; s.world.Slow(n, 0) })
	})},
	{"pause", ofNode(func(s *Schedule, n *sim.Node) {
		s.world.Pause(n)
		d := s.between(100*time.Millisecond, 4*time.Second)
		if s.chance(0.3) {
			d = s.between(4*time.Second, 30*time.Second)
		}
		s.later(d, func() { s.world.Resume(n) })
	})},
	{"half paused", ofHalf(func(s *Schedule, half []*sim.Node) {
		d := s.between(200*time.Millisecond, 8*time.Second)
		for _, n := range half {
			s.world.Pause(n)
			s.later(d, func() { s.world.Resume(n) })
		}
	})},
	{"crash", ofFew((*Schedule).canLose, func(s *Schedule, n *sim.Node) { s.world.Crash(n) })},
	{"half crash", ofHalf(func(s *Schedule, half []*sim.Node) {
		for _, n := range half {
			if s.canLose() {
				s.world.Crash(n)
			}
		}
	})},
	{"power failure", ofFew((*Schedule).canLose, func(s *Schedule, n *sim.Node) { s.world.PowerOff(n) })},
	{"leave", ofFew((*Schedule).canLose, func(s *Schedule, n *sim.Node) { s.world.Leave(n) })},
	{"restart at once", ofFew((*Schedule).canLose, func(s *Schedule, n *sim.Node) {
		s.world.Crash(n)
		s.start(n.Host())
	})},
	{"restart with the old name", func(s *Schedule) bool { return s.startOnFreeHost(func(*sim.Host) {}) }},
	{"another node at the old address", func(s *Schedule) bool { return s.startOnFreeHost(s.world.Rename) }},
	{"new node", func(s *Schedule) bool {
		if len(s.world.Running()) >= s.Nodes+s.Nodes/4+1 {
			return false
		}
		s.start(s.world.AddHost(""))
		return true
	}},
	{"duplicate name", ofFew(func(s *Schedule) bool { return s.duplicates <= s.Nodes/8 && s.chance(0.3) }, func(s *Schedule, n *sim.Node) {
		s.duplicates++
		s.world.Log("a second node has the name %s", n.Name)
		s.start(s.world.AddHost(n.Name))
	})},
	{"change of tags", ofNode(func(s *Schedule, n *sim.Node) {
		n.Update(protocol.UpdateSelf{
			Groups: []string{fmt.Sprint("g", s.rng.IntN(3))}, Draining: s.chance(0.1),
			Tags: []protocol.Tag{{Key: "round", Value: fmt.Sprint(s.rng.IntN(1000))}},
		})
	})},
	{"many broadcasts at once", ofNode(func(s *Schedule, n *sim.Node) {
		for i := range 50 {
			s.world.After(time.Duration(i)*2*time.Millisecond, func() {
				if n.Living() {
					n.PublishBatch("many", 100, uint32(i%3))
				}
			})
		}
	})},
}
