package sim

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// viewChecks checks the invariants of the views: H1 to H4, H6 and H7.
type viewChecks struct {
	world *World
	of    []*nodeViews // by Node.Index
}

// nodeViews is what a node has reported about its active view.
type nodeViews struct {
	neighbors []neighborLink
	entered   int       // number of peers that have entered the active view
	checked   []peer.ID // both views at the last check
}

type neighborLink struct {
	link     protocol.LinkID
	peer     peer.ID
	draining bool
}

func (v *nodeViews) find(id protocol.LinkID) int {
	return slices.IndexFunc(v.neighbors, func(l neighborLink) bool { return l.link == id })
}

// after checks the outputs of a step.
func (v *viewChecks) after(n *Node, in protocol.Input, out []protocol.Output) {
	views, changed := v.of[n.Index], false
	for _, o := range out {
		switch o := o.(type) {
		case protocol.NeighborUp:
			changed = true
			v.up(n, o)
		case protocol.NeighborDraining:
			changed = true
			i := views.find(o.Link)
			if i < 0 || views.neighbors[i].draining {
				v.world.Fail("H3: %v reports that link %d drains, but this link has no neighbor", n, o.Link)
				return
			}
			views.neighbors[i].draining = true
		case protocol.NeighborDown:
			changed = true
			v.down(n, in, o)
		case protocol.Send:
			v.sent(n, in, o)
		default:
		}
	}
	if changed {
		v.world.changes++
		views.checked = nil
		v.state(n)
	}
}

// up checks H3: a neighbor has one open link.
func (v *viewChecks) up(n *Node, o protocol.NeighborUp) {
	views := v.of[n.Index]
	for _, l := range views.neighbors {
		if l.peer == o.Peer.ID && !l.draining {
			v.world.Fail("H3: %v has %s as a neighbor twice, with the links %d and %d", n, o.Peer.Name, l.link, o.Link)
		}
	}
	isDown := func(x waiting) bool { d, ok := x.in.(protocol.LinkDown); return ok && d.Link == o.Link }
	if c, side := n.find(o.Link); c == nil && !slices.ContainsFunc(n.inbox, isDown) {
		v.world.Fail("H3: %v has a neighbor with the closed link %d", n, o.Link)
	} else if c != nil && c.ends[1-side].node.ID != o.Peer.ID {
		v.world.Fail("H3: %v has the neighbor %s with link %d, which leads to another node", n, o.Peer.Name, o.Link)
	}
	views.neighbors = append(views.neighbors, neighborLink{o.Link, o.Peer.ID, false})
	views.entered++
}

// down checks H7: a neighbor fails only when its current link ends. It also checks H6: after a failure, the node is not in the
// passive view.
func (v *viewChecks) down(n *Node, in protocol.Input, o protocol.NeighborDown) {
	views := v.of[n.Index]
	i := views.find(o.Link)
	if i < 0 {
		v.world.Fail("H3: %v reports that link %d is down, but this link has no neighbor", n, o.Link)
		return
	}
	views.neighbors = slices.Delete(views.neighbors, i, i+1)
	if o.Why != protocol.DownFailed {
		return
	}
	if d, ok := in.(protocol.LinkDown); !ok || d.Link != o.Link {
		v.world.Fail("H7: %v reports the failure of %s with link %d, but the link did not end: %#v", n, o.Peer.Short(), o.Link, in)
	}
	if slices.Contains(n.core.Passive(), o.Peer) {
		v.world.Fail("H6: %v has %s in its passive view although its link failed", n, o.Peer.Short())
	}
}

// sent checks H4: random walks get shorter. It also checks H6: a node remembers the neighbors that it evicts.
func (v *viewChecks) sent(n *Node, in protocol.Input, o protocol.Send) {
	maxTTL := v.world.cfg.Core.Views.ARWL
	r, _ := in.(protocol.Received)
	switch m := o.Msg.(type) {
	case protocol.ForwardJoin:
		if got, ok := r.Msg.(protocol.ForwardJoin); ok && got.Joiner.ID == m.Joiner.ID && m.TTL >= got.TTL || m.TTL > maxTTL {
			v.world.Fail("H4: %v sends a forward join with TTL %d", n, m.TTL)
		}
	case protocol.Shuffle:
		if got, ok := r.Msg.(protocol.Shuffle); ok && got.Origin.ID == m.Origin.ID && m.TTL >= got.TTL || m.TTL > maxTTL {
			v.world.Fail("H4: %v sends a shuffle with TTL %d", n, m.TTL)
		}
	case protocol.Bye:
		views := v.of[n.Index]
		if i := views.find(o.Link); i >= 0 && m.Why == protocol.ByeEvicted && !v.world.lied && !v.remembers(n, views.neighbors[i].peer) {
			v.world.Fail("H6: %v evicted %s from its active view, and did not add it to its passive view", n, views.neighbors[i].peer.Short())
		}
	default:
	}
}

// remembers reports whether a node has a peer in its views, or a reason not to.
func (v *viewChecks) remembers(n *Node, id peer.ID) bool {
	if m := n.core.Member(id); m != nil && (m.Status == protocol.StatusDown || m.Status == protocol.StatusLeft) {
		return true
	}
	byID := v.world.checks.byID
	return slices.ContainsFunc(slices.Concat(n.core.Active(), n.core.Passive()), func(other peer.ID) bool {
		return other == id || byID[other] != nil && byID[id] != nil && byID[other].Name == byID[id].Name
	})
}

// state checks H1, H2 and H3 for the current views of a node.
func (v *viewChecks) state(n *Node) {
	w, cfg, views := v.world, &v.world.cfg.Core.Views, v.of[n.Index]
	active, passive := n.core.Active(), n.core.Passive()
	var linked []peer.ID
	for _, l := range views.neighbors {
		if !l.draining {
			linked = append(linked, l.peer)
		}
	}
	if len(linked) != len(active) {
		w.Fail("H3: %v has reported %d neighbors, but its active view has %d", n, len(linked), len(active))
	}
	both := slices.Concat(active, passive)
	if slices.Equal(both, views.checked) {
		return
	}
	views.checked = both
	if len(active) > cfg.Active+cfg.Bridges || len(passive) > cfg.Passive {
		w.Fail("H2: %v has %d nodes in its active view and %d in its passive view", n, len(active), len(passive))
	}
	names := map[string]bool{}
	for i, id := range both {
		other := w.checks.byID[id]
		switch {
		case other == nil && w.lied:
			continue
		case other == nil:
			w.Fail("H1: %v has %s in its views, which never existed", n, id.Short())
			return
		case other == n:
			w.Fail("H1: %v is in its own views", n)
		case names[other.Name] && !w.lied:
			w.Fail("H1: %v has the name %s twice in its views", n, other.Name)
		case i < len(active) && !slices.Contains(linked, id):
			w.Fail("H3: %v has %s in its active view without a link", n, id.Short())
		}
		names[other.Name] = true
	}
}
