package caller

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A forwarded call can miss targets: a link breaks, or a node that should forward the call stops. The functions in this file
// find these targets and call them again. Those in progress.go handle paths that are only silent.

// advance continues with a forwarded call: when all results have returned, or when the call has reached all nodes that it
// can reach, the missing targets are called.
func (c *Calls) advance(now time.Time, k *call, out *protocol.Out) {
	if !k.forwarded || k.returned {
		return
	}
	returned, spread := k.branches.Resolved(), k.branches.Spread()
	for _, o := range k.orphans {
		if o.round == k.Round {
			returned, spread = returned && !o.open(), spread && (o.spread || !o.open())
		}
	}
	switch {
	case !k.done && k.Round == echo.OneHop && !k.doubtAt.IsZero(): // direct requests may still reach the rest
	case returned:
		k.returned = true
		if !k.done {
			c.callMissingSoon(now, k, out)
		}
	case spread && !k.spread && !k.done && k.Round > echo.OneHop:
		k.spread = true
		c.callMissingSoon(now, k, out)
	}
}

// isMissed reports whether the present round will not return the result of a target.
func (k *call) isMissed(t *target) bool {
	if t.done || t.id == k.ID.Caller || t.request.ReplySize > 0 {
		return false
	}
	return k.returned || !k.returns(t.id)
}

// needsFlood reports whether a round that did not use all links has missed a target.
func (c *Calls) needsFlood(k *call) bool {
	if echo.IsFlood(k.Round) {
		return false
	}
	for i := range k.targets {
		if t := &k.targets[i]; k.isMissed(t) && !t.request.IsConfirmed() {
			return len(c.links.Neighbors()) > 0
		}
	}
	return false
}

// linkBroke waits for the results of the nodes behind a broken link, and then calls them directly. Before the call has
// reached the other nodes, there is nothing to wait for.
func (c *Calls) linkBroke(now time.Time, k *call) {
	if !k.done && (k.spread || k.returned) {
		k.missingAt = deadline.Earliest(k.missingAt, now.Add(orphanWait))
	}
}

// callMissingSoon calls the missing targets now, or a little later if nodes behind a broken link may still respond.
func (c *Calls) callMissingSoon(now time.Time, k *call, out *protocol.Out) {
	if len(k.broken) > 0 && echo.IsFlood(k.Round) {
		k.missingAt = deadline.Earliest(k.missingAt, now.Add(orphanWait))
	} else {
		c.callMissing(now, k, out)
	}
}

// callMissing calls the targets directly of which the forwarded call will not return a result. A target that was known to
// be down is not called, because the forwarded call would have found it.
func (c *Calls) callMissing(now time.Time, k *call, out *protocol.Out) {
	if c.needsFlood(k) {
		c.flood(now, k, out)
		return
	}
	for i := range k.targets {
		t := &k.targets[i]
		switch {
		case !k.isMissed(t):
		case t.request.Failed():
			c.give(now, k, t, k.unreachable(t), out)
		case !t.request.Idle():
		case t.isGone() && !t.confirmed():
			c.give(now, k, t, k.gone(t), out)
		default:
			c.forgetTree()
			t.request.To = t.member
			c.requests.StartCopy(now, &t.request, out)
		}
	}
}

// receipt records that a node has the call, and from which node. An orphan returns its results to this node, even if an older
// receipt names another parent.
func (k *call) receipt(now time.Time, r protocol.Receipt) {
	if t := k.target(r.Node); t != nil {
		k.confirm(now, t, protocol.StageReceived)
	}
	k.silent.Remove(r.Node)
	if r.Round == echo.OneHop { // there are no parents
		return
	}
	if o := k.orphan(r.Node); r.Parent != k.ID.Caller && o != nil && o.round == r.Round && !o.lost {
		return
	}
	if k.parents == nil {
		k.parents = map[peer.ID]peer.ID{}
	}
	if len(k.parents) < k.nodes {
		k.parents[r.Node] = r.Parent
	}
}

// report records what a node reports about a neighbor that does not respond.
func (k *call) report(now time.Time, r protocol.PeerReport) {
	switch r.Kind {
	case protocol.ReportReset:
		k.breakEdge(edge{r.Witness, r.Node})
	case protocol.ReportSilent:
		k.doubtAt = now
		// Only a parent carries results. A node that owes it no more than CALL_DUPLICATE holds none up.
		if parent, ok := k.parents[r.Node]; (!ok || parent == r.Witness) && k.silent.Len() < k.nodes {
			k.silent.Add(r.Node)
			k.progressAt = deadline.Later(k.progressAt, now.Add(-max(0, r.Ago)))
		}
	case protocol.ReportPending:
	}
	if t := k.target(r.Node); t != nil && r.Received {
		k.confirm(now, t, protocol.StageReceived)
	}
}

func (k *call) breakEdge(e edge) {
	if k.broken == nil {
		k.broken = map[edge]bool{}
	}
	if len(k.broken) < k.nodes {
		k.broken[e] = true
	}
}

// returns reports whether a forwarded call will still return the result of a node: the receipts lead from it to this node,
// from parent to parent, over links that are not broken.
func (k *call) returns(id peer.ID) bool {
	for range len(k.parents) + 1 {
		parent, ok := k.parents[id]
		if !ok || k.broken[edge{parent, id}] {
			return false
		}
		if parent == k.ID.Caller {
			return true
		}
		id = parent
	}
	return false // a circle, because the receipts are of different times
}

// mayReturn reports whether the forwarded call can still return the result of a target.
func (k *call) mayReturn(t *target) bool {
	return k.forwarded && !k.returned && t.request.ReplySize == 0 && (!k.spread || k.returns(t.id))
}
