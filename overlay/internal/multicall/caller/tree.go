package caller

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A flood costs six messages for each node, and leaves a spanning tree behind; see receiver/tree.go. Later calls follow
// that tree, for two messages. If it misses a target, the call is flooded after all, which also builds a new tree.

const (
	// treeFrom and treeTrips are the least timeout of a call on the tree, as a time and in round trips to a neighbor. A
	// shorter call would have no time to notice a silent relay and then cross the cluster again.
	treeFrom  = time.Second
	treeTrips = 4 * crossingTrips
)

// firstRound returns the round in which a call begins if it needs relays.
func (c *Calls) firstRound(now time.Time, k *call) uint8 {
	if !now.Before(c.treeUntil) || k.Size > echo.InlineRequest || !c.hasTimeForSecondPath(now, k) {
		return echo.Forwarded
	}
	return echo.Tree
}

// hasTimeForSecondPath reports whether a call can try a cheap path first, and still be flooded if that fails.
func (c *Calls) hasTimeForSecondPath(now time.Time, k *call) bool {
	return k.Deadline.Sub(now) >= max(treeFrom, treeTrips*c.links.BaseRTT())
}

// forgetTree makes the next call a flood, because the tree probably has a hole.
func (c *Calls) forgetTree() { c.treeUntil = time.Time{} }

// flood sends a call again, over all links. What is known about paths belongs to the earlier round.
func (c *Calls) flood(now time.Time, k *call, out *protocol.Out) {
	c.stats.Widened++
	k.paths = paths{}
	round := echo.Forwarded
	if k.Round == echo.Tree {
		round = echo.Repair
	}
	c.send(now, k, round, c.links.Neighbors(), out)
}
