package caller

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A forwarded call can miss targets: a link breaks, or a node that should forward the call stops. The functions in this file
// find these targets and call them directly.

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
	case !k.done && !k.widenAt.IsZero():
	case returned:
		k.returned = true
		if k.Round == echo.OneHop && len(c.links.Neighbors()) > 0 && k.missesOthers(c.self) {
			c.widen(now, k, out)
		} else if !k.done {
			c.callMissingSoon(now, k, out)
		}
	case spread && !k.spread && !k.done && k.Round > echo.OneHop:
		k.spread = true
		c.callMissingSoon(now, k, out)
	}
}

// missesOthers reports whether a target other than this node has no verdict.
func (k *call) missesOthers(self peer.ID) bool {
	own := k.target(self)
	return k.open > 1 || k.open == 1 && (own == nil || own.done)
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
	if len(k.broken) > 0 {
		k.missingAt = deadline.Earliest(k.missingAt, now.Add(orphanWait))
	} else {
		c.callMissing(now, k, out)
	}
}

// callMissing calls the targets directly of which the forwarded call will not return a result. A target that was known to
// be down is not called, because the forwarded call would have found it.
func (c *Calls) callMissing(now time.Time, k *call, out *protocol.Out) {
	for i := range k.targets {
		t := &k.targets[i]
		id := t.id
		switch {
		case t.done, id == c.self, t.request.ReplySize > 0, !k.returned && k.returns(id):
		case t.request.Failed():
			c.give(now, k, t, k.unreachable(t), out)
		case !t.request.Idle():
		case t.isGone() && !t.confirmed():
			c.give(now, k, t, k.gone(t), out)
		default:
			t.request.To = t.member
			c.requests.Start(now, &t.request, out)
		}
	}
}

// callBehindSilent calls the targets directly that may wait for a silent node: those without a receipt, and those whose
// results must pass it. A large request needs longer to reach all nodes. Then this waits until no more receipts arrive.
func (c *Calls) callBehindSilent(now time.Time, k *call, out *protocol.Out) {
	if pause := k.confirmedAt.Add(orphanWait); k.Size > echo.InlineRequest && now.Before(pause) {
		k.silentAt = pause
		return
	}
	for i := range k.targets {
		t := &k.targets[i]
		id := t.id
		if c.isOnlyLate(k, t) {
			continue
		}
		if id != c.self && t.request.Idle() && !t.isGone() && (!t.confirmed() || k.behindSilent(id)) {
			t.request.To = t.member
			c.requests.Start(now, &t.request, out)
		}
	}
}

// isOnlyLate reports whether another message to a target would just wait behind the call, which has used the same link.
// Once a target has confirmed the call, its result can be stuck at a relay, so it is worth asking.
func (c *Calls) isOnlyLate(k *call, t *target) bool {
	if !k.hadOneHop || !c.links.Level.SavesMessages() || t.confirmed() {
		return false
	}
	_, isLinked := c.links.To(t.id)
	return isLinked
}

// askStatus asks the targets that are silent shortly before the deadline for their progress.
func (c *Calls) askStatus(k *call, out *protocol.Out) {
	asked := 0
	for i := range k.targets {
		t := &k.targets[i]
		if t.id == c.self || !t.request.Idle() || c.isOnlyLate(k, t) {
			continue
		}
		if asked++; asked > c.cfg.Requests.Unconfirmed {
			return
		}
		out.Add(protocol.SendTo{Owner: protocol.OwnerCalls, Peer: t.member.Entry.Info(), Msg: protocol.StatusAsk{ID: k.ID}})
	}
}

// receipt records that a node has the call, and from which node. An orphan returns its results to this node, even if an older
// receipt names another parent.
func (k *call) receipt(now time.Time, r protocol.Receipt) {
	if t := k.target(r.Node); t != nil && !t.confirmed() {
		t.confirm(protocol.StageReceived)
		k.confirmedAt = now
	}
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
func (k *call) report(r protocol.PeerReport) {
	switch r.Kind {
	case protocol.ReportReset:
		k.breakEdge(edge{r.Witness, r.Node})
	case protocol.ReportSilent:
		if k.silent.Len() < k.nodes {
			k.silent.Add(r.Node)
		}
	case protocol.ReportPending:
	}
	if t := k.target(r.Node); t != nil && r.Received {
		t.confirm(protocol.StageReceived)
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

// behindSilent reports whether the result of a node must pass a silent node on its way.
func (k *call) behindSilent(id peer.ID) bool {
	for range len(k.parents) {
		if id = k.parents[id]; k.silent.Has(id) {
			return true
		}
	}
	return false
}

// mayReturn reports whether the forwarded call can still return the result of a target.
func (k *call) mayReturn(t *target) bool {
	return k.forwarded && !k.returned && t.request.ReplySize == 0 && (!k.spread || k.returns(t.id))
}
