package sim

import (
	"fmt"
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The functions in this file return a sentence about what is wrong, or an empty string.

// Running returns all nodes that run and are not paused.
func (w *World) Running() []*Node {
	var all []*Node
	for _, n := range w.Nodes {
		if n.state == running && n.core != nil {
			all = append(all, n)
		}
	}
	return all
}

// Settled checks whether the running nodes are one cluster: all are connected, have enough links, and have the same, correct
// directory.
func (w *World) Settled() string { return w.SettledAmong(w.Running()) }

// SettledAmong is Settled for the given nodes. They must see all others as down.
func (w *World) SettledAmong(nodes []*Node) string {
	if problem := w.EnoughLinks(nodes); problem != "" {
		return problem
	}
	return w.OneCluster(nodes)
}

// OneCluster is SettledAmong without the number of links.
func (w *World) OneCluster(nodes []*Node) string {
	for _, check := range []func([]*Node) string{w.uniqueNames, w.connected, w.noDeadPeers, w.equalDirectories} {
		if problem := check(nodes); problem != "" {
			return problem
		}
	}
	return ""
}

// uniqueNames checks D3: no two nodes have the same name.
func (w *World) uniqueNames(nodes []*Node) string {
	byName := make(map[string]*Node, len(nodes))
	for _, n := range nodes {
		if o := byName[n.Name]; o != nil {
			return fmt.Sprintf("D3: %v and %v both run", o, n)
		}
		byName[n.Name] = n
	}
	return ""
}

// connected checks H10: the active views connect all nodes.
func (w *World) connected(nodes []*Node) string {
	if len(nodes) == 0 {
		return ""
	}
	byID := nodesByID(nodes)
	reached := map[*Node]bool{nodes[0]: true}
	for queue := nodes[:1:1]; len(queue) > 0; queue = queue[1:] {
		for _, id := range queue[0].core.Active() {
			if o := byID[id]; o != nil && !reached[o] && slices.Contains(o.core.Active(), queue[0].ID) {
				reached[o] = true
				queue = append(queue, o)
			}
		}
	}
	if len(reached) == len(nodes) {
		return ""
	}
	isolated := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return reached[n] })
	return fmt.Sprintf("H10: %d of %d nodes are not connected to %s: %v", len(isolated), len(nodes), nodes[0], isolated)
}

func nodesByID(nodes []*Node) map[peer.ID]*Node {
	byID := make(map[peer.ID]*Node, len(nodes))
	for _, n := range nodes {
		byID[n.ID] = n
	}
	return byID
}

// EnoughLinks checks H11: each node has the minimum number of active links.
func (w *World) EnoughLinks(nodes []*Node) string {
	want := min(w.cfg.Core.Views.Floor, len(nodes)-1)
	for _, n := range nodes {
		if got := len(n.core.Active()); got < want {
			return fmt.Sprintf("H11: %v has %d links, and needs %d", n, got, want)
		}
	}
	return ""
}

// Symmetric checks H9: if a node is in the active view of another, the other is in its active view.
func (w *World) Symmetric(nodes []*Node) string {
	byID := nodesByID(nodes)
	for _, n := range nodes {
		for _, id := range n.core.Active() {
			if o := byID[id]; o != nil && !slices.Contains(o.core.Active(), n.ID) {
				return fmt.Sprintf("H9: %v has %v in its active view, but %v does not have %v", n, o, o, n)
			}
		}
	}
	return ""
}

// noDeadPeers checks H12: the views contain only the given nodes.
func (w *World) noDeadPeers(nodes []*Node) string {
	byID := nodesByID(nodes)
	for _, n := range nodes {
		for _, id := range slices.Concat(n.core.Active(), n.core.Passive()) {
			if byID[id] == nil {
				return fmt.Sprintf("H12: %v still has %v in its views", n, w.checks.byID[id])
			}
		}
	}
	return ""
}

// equalDirectories checks D7: all nodes have the same entries, and exactly the given nodes are alive.
func (w *World) equalDirectories(nodes []*Node) string {
	byID := nodesByID(nodes)
	var first []*protocol.Member
	for i, n := range nodes {
		members := n.core.Roster().Members
		if i == 0 {
			first = members
		}
		if len(members) != len(first) {
			return fmt.Sprintf("D7: %v knows %d nodes, and %v knows %d", nodes[0], len(first), n, len(members))
		}
		alive := 0
		for j := range members {
			a, b := first[j], members[j]
			if a.Entry.ID != b.Entry.ID || a.Entry.Newer(b.Entry) || b.Entry.Newer(a.Entry) || a.Down != b.Down {
				return fmt.Sprintf("D7: %v and %v have different records about %s", nodes[0], n, b.Entry.Name)
			}
			isAlive := b.Status == protocol.StatusAlive && b.TakesPart()
			if isAlive != (byID[b.Entry.ID] != nil) {
				return fmt.Sprintf("D7: %v sees %v as %v: %s", n, w.checks.byID[b.Entry.ID], b.Status, b.Why)
			}
			if isAlive {
				alive++
			}
		}
		if alive != len(nodes) {
			return fmt.Sprintf("D7: %v knows %d of %d living nodes", n, alive, len(nodes))
		}
	}
	return ""
}

// SeesUp reports whether the applications of a node see another node as up.
func (w *World) SeesUp(n, other *Node) bool { return w.checks.directory.of[n.Index].of(other).isUp }

// SeeEachOther checks that the applications of each node see all others as up, and can call them. Equal directories are
// not enough: an earlier process keeps its name while it is only suspected.
func (w *World) SeeEachOther(nodes []*Node) string {
	for _, n := range nodes {
		for _, other := range nodes {
			if other == n {
				continue
			}
			member := n.core.Member(other.ID)
			if member == nil || member.Second || !w.SeesUp(n, other) {
				return fmt.Sprintf("D7: the applications of %v do not see %v as up", n, other)
			}
		}
	}
	return ""
}

// ViewChanges returns for each node how many peers have entered its active view since it started.
func (w *World) ViewChanges(nodes []*Node) []int {
	counts := make([]int, len(nodes))
	for i, n := range nodes {
		counts[i] = w.checks.views.of[n.Index].entered
	}
	return counts
}
