package faults

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
)

// The following functions return a fault that concerns random nodes.

func ofNode(do func(*Schedule, *sim.Node)) func(*Schedule) bool {
	return func(s *Schedule) bool {
		n := s.randomNode()
		if n == nil || n.Leaving() {
			return false
		}
		do(s, n)
		return true
	}
}

// ofFew is ofNode for faults that only some of the nodes can have. isPossible reports whether another one can have it.
func ofFew(isPossible func(*Schedule) bool, do func(*Schedule, *sim.Node)) func(*Schedule) bool {
	return func(s *Schedule) bool { return isPossible(s) && ofNode(do)(s) }
}

func ofHalf(do func(*Schedule, []*sim.Node)) func(*Schedule) bool {
	return func(s *Schedule) bool {
		all := s.shuffled()
		do(s, all[:len(all)/2])
		return len(all) > 1
	}
}

func ofLink(do func(s *Schedule, a, b *sim.Node)) func(*Schedule) bool {
	return func(s *Schedule) bool {
		n := s.randomNode()
		if n == nil || len(n.Linked()) == 0 {
			return false
		}
		do(s, n, n.Linked()[s.rng.IntN(len(n.Linked()))])
		return true
	}
}

// randomNode returns a running node, or nil.
func (s *Schedule) randomNode() *sim.Node {
	if all := s.world.Running(); len(all) > 0 {
		return all[s.rng.IntN(len(all))]
	}
	return nil
}

// shuffled returns the running nodes in random order.
func (s *Schedule) shuffled() []*sim.Node {
	all := s.world.Running()
	s.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// canLose reports whether a node can end. A third of the nodes always runs, and one of them is not leaving.
func (s *Schedule) canLose() bool {
	running := s.world.Running()
	return len(running) > max(2, s.Nodes/3) && len(stillRunning(running)) > 1
}

// duration returns a random duration of a fault.
func (s *Schedule) duration() time.Duration {
	if s.chance(0.5) {
		return s.between(200*time.Millisecond, 5*time.Second)
	}
	return s.between(5*time.Second, 25*time.Second)
}

// later calls do after the given time, unless the faults have ended.
func (s *Schedule) later(d time.Duration, do func()) {
	s.world.After(d, func() {
		if !s.isOver {
			do()
		}
	})
}

// startOnFreeHost starts a process on a host without one. prepare is called with the host before that.
func (s *Schedule) startOnFreeHost(prepare func(*sim.Host)) bool {
	for _, h := range s.world.Hosts() {
		if h.Node() == nil && s.world.Now() > 10*time.Second && s.chance(0.5) {
			prepare(h)
			s.start(h)
			return true
		}
	}
	return false
}

// partition cuts nodes off from the others.
func (s *Schedule) partition(nodes []*sim.Node) {
	s.world.Log("%v are cut off from the others", nodes)
	s.world.Partition(nodes)
	s.later(s.duration(), func() {
		s.world.Log("%v are no longer cut off", nodes)
		s.world.Heal(nodes)
	})
}

// oneWay lets a node receive nothing, or lets nothing arrive that it sends.
func (s *Schedule) oneWay(n *sim.Node) {
	cut, what := s.world.CutSending, "sends"
	if s.chance(0.5) {
		cut, what = s.world.CutReceiving, "should receive"
	}
	s.world.Log("nothing arrives that %s %s", n, what)
	s.later(s.duration(), cut(n))
}

// chain divides the nodes into 3 to 5 groups. Each group can reach only the previous and the next one.
func (s *Schedule) chain() bool {
	all, groups := s.shuffled(), 3+s.rng.IntN(3)
	if len(all) < groups {
		return false
	}
	var mend []func()
	for i, a := range all {
		for j, b := range all[:i] {
			if i*groups/len(all)-j*groups/len(all) > 1 {
				s.world.Cut(a, b)
				mend = append(mend, func() { s.world.Mend(a, b) })
			}
		}
	}
	s.world.Log("these nodes are %d groups, and each reaches only the previous and the next one: %v", groups, all)
	s.later(s.duration(), func() {
		s.world.Log("all groups reach each other again")
		for _, m := range mend {
			m()
		}
	})
	return true
}

// stallInTurn stalls the links of one node after another. They continue in a different order. The testers of FoundationDB call
// this "swizzle-clogging".
func (s *Schedule) stallInTurn(nodes []*sim.Node) {
	step := s.between(10*time.Millisecond, 400*time.Millisecond)
	for i, order := range s.rng.Perm(len(nodes)) {
		begin, end := time.Duration(i)*step, time.Duration(len(nodes)+order)*step
		s.later(begin, func() {
			s.world.Log("the links of %s stall for %v", nodes[i], end-begin)
			for _, o := range nodes[i].Linked() {
				s.world.Stall(nodes[i], o, end-begin)
			}
		})
	}
}
