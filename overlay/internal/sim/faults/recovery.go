package faults

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/core"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/internal/sim"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// recover ends the faults for most nodes, and breaks the others permanently. The first must recover.
func (s *Schedule) recover() {
	w := s.world
	s.isOver, s.rng, s.endedAt = true, s.setupRng, w.Now()
	s.discoveries = discoveries[:1]
	w.EndFaults()
	nodes := s.breakSome()
	if len(nodes) == 0 {
		return
	}
	w.Log("the faults end; %d nodes must recover", len(nodes))
	for _, n := range nodes {
		s.discover(n)
	}
	began, problem := w.Now(), ""
	for w.Now()-began < recoveryTime {
		w.Run(250 * time.Millisecond)
		if w.Failed() != "" {
			return
		}
		running := stillRunning(nodes)
		problem = cmp.Or(w.SettledAmong(running), w.SeeEachOther(running), openSuspicion(running))
		if problem == "" {
			break
		}
	}
	took := w.Now() - began
	if problem != "" {
		w.Fail("the nodes have not recovered %v after the end of the faults: %s", took, problem)
		return
	}
	nodes = stillRunning(nodes)
	if len(nodes) == 0 {
		w.Fail("D3: all nodes have ended because another one had their name")
		return
	}
	w.Report.Recovered = append(w.Report.Recovered, took)
	w.Log("the nodes recovered after %v", took)
	s.checkRecovered(nodes)
}

// openSuspicion describes a member that one of the nodes still suspects. A strained node does so for 15 s after the
// others have declared it down, and may take it into its passive view meanwhile.
func openSuspicion(nodes []*sim.Node) string {
	for _, n := range nodes {
		for _, m := range n.Core().Roster().Members {
			if m.Status == protocol.StatusSuspect {
				return fmt.Sprintf("D7: %v still suspects %s", n, m.Entry.Name)
			}
		}
	}
	return ""
}

// stillRunning returns the nodes that have not ended. If two nodes have the same name, one of them ends.
func stillRunning(nodes []*sim.Node) []*sim.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *sim.Node) bool { return !n.Living() || n.Leaving() })
}

// breakSome breaks up to a third of the nodes permanently, and returns the others.
func (s *Schedule) breakSome() []*sim.Node {
	w, all, broken := s.world, s.shuffled(), 0
	if len(all) > 2 {
		broken = s.rng.IntN(1 + len(all)/3)
	}
	for _, n := range all[:broken] {
		switch s.rng.IntN(5) {
		case 0:
			w.Crash(n)
		case 1:
			w.PowerOff(n)
		case 2:
			w.Pause(n)
		case 3:
			s.oneWay(n)
		default:
			s.partition([]*sim.Node{n})
		}
	}
	rest := all[broken:]
	slices.SortFunc(rest, func(a, b *sim.Node) int { return a.Index - b.Index })
	return slices.DeleteFunc(rest, func(n *sim.Node) bool { return n.Leaving() })
}

// fewLinksTime returns how long a node may have fewer links than the minimum (H11). After an eviction, a node needs another
// neighbor. In small clusters, most nodes are its neighbors already, or have refused it a short time ago. In 2,000
// simulations, 7 nodes needed up to 17 s, and 10 or more nodes up to 5 s.
func fewLinksTime(nodes int) time.Duration {
	if nodes < 3*core.Default().Views.Active {
		return 30 * time.Second
	}
	return 5 * time.Second
}

// mustStaySettled checks for the given time that the nodes stay one cluster.
func (s *Schedule) mustStaySettled(nodes []*sim.Node, d time.Duration) {
	w, cfg := s.world, core.Default()
	// After a stalled link is given up, the node does not connect to this peer for the cool-down.
	effects := time.Duration(cfg.Directory.MissedMax+1)*cfg.Directory.PingEvery + cfg.Views.CoolDown*9/8
	// A strained node saves handshakes, and does with one link less.
	effects = max(effects, overload.StrainFor)
	hadLinks := w.Now()
	for end := w.Now() + d; w.Now() < end && w.Failed() == ""; {
		w.Run(time.Second)
		problem := w.EnoughLinks(nodes)
		if problem == "" || w.Now()-s.endedAt <= effects {
			hadLinks = w.Now()
		}
		if w.Now()-hadLinks <= fewLinksTime(len(nodes)) {
			problem = w.OneCluster(nodes)
		}
		if problem != "" {
			w.Fail("the nodes did not stay one cluster: %s", problem)
		}
	}
}

// changesMax is the maximum number of new peers in an active view within calmTime (H13). In 2,000 simulations it was 1. Nodes
// that evict a neighbor for each request never stop, with 2 to 10 new peers.
const (
	calmTime   = 30 * time.Second
	changesMax = 2
)

// checkRecovered checks that calls and broadcasts reach all nodes (P4), that the views stop to change (H13), that links are
// symmetric (H9), and that all nodes show the same entries (R4).
func (s *Schedule) checkRecovered(nodes []*sim.Node) {
	w := s.world
	// A node that was paused knows the latency of its links only after the next ping. Until then it refuses calls as too late.
	w.Run(2 * s.cfg.Core.Directory.PingEvery)
	first := w.Broadcasts()
	var calls []*sim.Call
	for i := range 6 {
		s.rng = s.setupRng
		n := nodes[s.rng.IntN(len(nodes))]
		n.Publish(fmt.Sprint("recovered", i), 100)
		calls = append(calls, n.Ask(protocol.Selector{}, 5*time.Second, 32, 0))
		w.Run(time.Second)
	}
	// The directory brings nodes that have returned back into the views during this time.
	s.mustStaySettled(nodes, core.ReturnedFor+core.Default().Views.BridgeFor+5*time.Second)
	before := w.ViewChanges(nodes)
	s.mustStaySettled(nodes, calmTime)
	for i, n := range w.ViewChanges(nodes) {
		if n -= before[i]; n > changesMax {
			w.Fail("H13: %d nodes entered the active view of %v within %v, long after the faults", n, nodes[i], calmTime)
		}
	}
	if w.Symmetric(nodes) != "" {
		w.Run(time.Second) // a new link is not symmetric for a moment
	}
	for _, problem := range []string{w.Symmetric(nodes), w.AllArrived(nodes, first, w.Now()-10*time.Second), w.GapsReported(nodes), w.EqualStates(nodes)} {
		if problem != "" {
			w.Fail("%s", problem)
		}
	}
	for _, c := range calls {
		if c.Refused != "" {
			continue
		}
		for _, n := range nodes {
			if v := c.Targets[n.ID]; v == nil || v.Verdict != protocol.Replied {
				w.Fail("after the faults, %v has not replied to a call of %v: %+v", n, c.By, v)
			}
		}
	}
}
