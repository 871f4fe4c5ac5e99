package caller

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// One rule decides when a call tries another path: it has stopped making progress.
//
// Each node judges its own links, and reports those on which a response is overdue; see echo.Branches.Silent. A slow
// handler or a running transfer leaves no link silent. On busy machines, however, some link is always late. So the
// caller also waits until the call reaches no more targets. The results of slow handlers do not prolong that wait,
// because their nodes have confirmed the call long before. On a LAN, the other path begins after about 0.1 s, or after
// up to 0.33 s once handlers have run for 0.4 s.

// crossingTrips is the most round trips in which a call crosses a healthy cluster and its results return.
const crossingTrips = 8

// stalledAt returns when the call counts as stalled, or zero if no path is in doubt.
func (c *Calls) stalledAt(k *call) time.Time {
	if k.doubtAt.IsZero() {
		return time.Time{}
	}
	usual := k.branches.UsualSilence()
	left := k.Deadline.Sub(k.progressAt)
	// A call that was late at its first targets will be late at the rest. That shows seconds before the level rises.
	lateness := k.reachedAt.Sub(k.roundAt) - crossingTrips*c.links.BaseRTT() - usual
	wait := max(c.links.Waits(left).Stretch(usual), usual+overload.StrainFactor*lateness)
	return deadline.Later(k.doubtAt, k.progressAt.Add(min(wait, left/2))) // the other path needs time too
}

// tryOtherPaths is called when a call has stalled.
func (c *Calls) tryOtherPaths(now time.Time, k *call, out *protocol.Out) {
	k.doubtAt = time.Time{}
	var stuck []*target
	for i := range k.targets {
		if t := &k.targets[i]; t.id != c.self && k.isStuck(t) {
			stuck = append(stuck, t)
		}
	}
	wasAsked := func(t *target) bool { return !t.request.Idle() }
	switch {
	case len(stuck) == 0:
	case echo.IsFlood(k.Round), k.Round == echo.Tree && c.links.Level.SavesMessages(): // all relays are late then
		c.askAround(now, k, stuck, out)
	case k.Round == echo.Tree && len(stuck) <= c.cfg.IndividualMax && !slices.ContainsFunc(stuck, wasAsked),
		k.Round == echo.OneHop && now.Before(k.floodAt) && c.mayAskAround(stuck):
		c.askAround(now, k, stuck, out)
		c.awaitRequests(now, k)
	case c.links.Level.SavesMessages() && c.workingNeighbor(k).IsZero():
		c.awaitRequests(now, k) // a flood is no other path, because it would begin on the links that are silent
	default:
		c.flood(now, k, out)
	}
}

// mayAskAround reports whether direct requests can still reach the stuck targets, for less than a flood costs.
func (c *Calls) mayAskAround(stuck []*target) bool {
	unasked := 0
	for _, t := range stuck {
		if t.request.Failed() {
			return false
		}
		if t.request.Idle() {
			unasked++
		}
	}
	return unasked <= c.cfg.IndividualMax
}

// isStuck reports whether the request for a target, or its result, may be waiting at a silent node or link.
func (k *call) isStuck(t *target) bool {
	if t.done || t.isGone() || t.request.IsConfirmed() || t.request.ReplySize > 0 {
		return false
	}
	isReached := t.confirmed()
	if k.Round > echo.OneHop { // a receipt of an earlier round shows no path for the result
		_, isReached = k.parents[t.id]
	}
	return !isReached || k.passesSilent(t.id)
}

// passesSilent reports whether a node is silent, or its result must pass one that is.
func (k *call) passesSilent(id peer.ID) bool {
	for range len(k.parents) + 1 {
		if k.silent.Has(id) {
			return true
		}
		id = k.parents[id]
	}
	return false
}

// askAround sends direct requests, which avoid the silent links of this node.
func (c *Calls) askAround(now time.Time, k *call, targets []*target, out *protocol.Out) {
	for _, t := range targets {
		if !t.request.Idle() {
			continue
		}
		if k.branches.IsSilent(t.id) {
			t.request.Detour = c.workingNeighbor(k)
		}
		t.request.To = t.member
		c.requests.StartCopy(now, &t.request, out)
	}
}

// workingNeighbor returns a neighbor whose link a call has no reason to doubt, or zero.
func (c *Calls) workingNeighbor(k *call) peer.ID {
	neighbors := c.links.Neighbors()
	i := slices.IndexFunc(neighbors, func(l links.Link) bool { return !k.branches.IsInDoubt(l.Node) })
	if i < 0 {
		return peer.ID{}
	}
	return neighbors[i].Node
}

// awaitRequests looks at the call again when the requests that are on their way should be confirmed.
func (c *Calls) awaitRequests(now time.Time, k *call) {
	k.doubtAt = now.Add(c.links.Waits(k.Deadline.Sub(now)).Stretch(direct.Patience))
	if k.Round == echo.OneHop && now.Before(k.floodAt) {
		k.doubtAt = deadline.Earliest(k.doubtAt, k.floodAt)
	}
}

// askStatus asks the targets without a result for their progress, shortly before the deadline. In round OneHop, only
// this shows that a link has become silent after the receipt.
func (c *Calls) askStatus(now time.Time, k *call, out *protocol.Out) {
	asked := 0
	for i := range k.targets {
		t := &k.targets[i]
		if t.id == c.self || !t.request.Idle() || k.branches.IsSilent(t.id) || !c.requests.MayCopyTo(now, t.id) {
			continue
		}
		asked++
		if asked > c.cfg.Requests.Unconfirmed {
			return
		}
		k.branches.SetAwaited(now, t.id, true)
		out.Add(protocol.SendTo{Owner: protocol.OwnerCalls, Peer: t.member.Entry.Info(), Msg: protocol.StatusAsk{ID: k.ID}})
	}
}
