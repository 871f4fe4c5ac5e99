package caller

import (
	"slices"
	"sort"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// call is an open call of this node.
type call struct {
	links.Call
	ref       uint64
	forwarded bool     // it has one ID for all targets; otherwise each target is called under its own ID
	targets   []target // ordered by ID, never grows
	open      int      // targets without a verdict
	enough    int      // the number of replies that ends the call; 0: waits for all
	replied   int
	late      int  // results that arrived after the verdict
	isEnding  bool // the remaining targets get their verdicts, and nothing more is sent
	done      bool // every target has its verdict
	unsure    bool // a verdict is not the target's own result, so the target may still work

	// A forwarded call.
	branches echo.Branches
	sent     bool // the call was sent over at least one link
	paths
	orphans []*orphan
	nodes   int      // limits each of parents, broken and silent, because other nodes can report nodes that do not exist
	extras  peer.Set // nodes that returned a result and are not targets

	running  bool      // on this node
	stopAt   time.Time // the handler on this node is canceled then
	floodAt  time.Time // until then a call in one hop tries to reach a few missing targets without a flood
	statusAt time.Time // silent targets are asked for their progress then
	leftAt   time.Time // targets that have left get their verdicts then
	endAt    time.Time // all targets get their verdicts then; if they have them, the call is removed
	timer    deadline.Timer[*call]
}

// paths is what the caller knows about the present round of a forwarded call.
type paths struct {
	spread   bool                // it has reached all nodes that it can reach
	returned bool                // all results that can return this way have returned
	parents  map[peer.ID]peer.ID // from which node each node has received the call
	broken   map[edge]bool       // links that broke
	silent   peer.Set            // nodes that do not respond

	missingAt  time.Time // targets that the call did not reach are called again then
	roundAt    time.Time // when the round began
	reachedAt  time.Time // when the call last reached another target
	progressAt time.Time // the later of these, or when a silent node last responded
	doubtAt    time.Time // from then on a response is overdue, see stalledAt; zero: none is
}

// edge is a link over which a call was forwarded.
type edge struct{ parent, child peer.ID }

// orphan is a node that lost its parent, and returns its results to the caller.
type orphan struct {
	node                peer.ID
	round               uint8
	final, spread, lost bool
}

// open reports whether more results are expected.
func (o *orphan) open() bool { return !o.final && !o.lost }

// target is a node that was called.
type target struct {
	id      peer.ID
	member  *protocol.Member
	request direct.Request
	stage   protocol.Stage // that the target or another node has reported; 0: none
	done    bool           // it has its verdict

	// executed is that of a result whose reply must be fetched. A reply that joins the results of several workers does
	// not prove that each one ran.
	executed protocol.Executed
}

// isGone reports whether the target is known to be down, or has left the cluster.
func (t *target) isGone() bool {
	return t.member.Status == protocol.StatusDown || t.hasLeft()
}

func (t *target) hasLeft() bool { return t.member.Status == protocol.StatusLeft }

// confirmed reports whether the target is known to have the call.
func (t *target) confirmed() bool { return t.stage >= protocol.StageReceived }

// confirm records that a target has the call.
func (k *call) confirm(now time.Time, t *target, stage protocol.Stage) {
	if !t.confirmed() {
		k.reachedAt = now
		k.progressAt = now
	}
	t.stage = max(t.stage, stage, protocol.StageReceived)
}

// find returns a call and one of its targets, or nil.
func (c *Calls) find(id protocol.CallID, node peer.ID) (*call, *target) {
	k := c.byID[id]
	if k == nil {
		return nil, nil
	}
	return k, k.target(node)
}

// target returns the target that is a node, or nil.
func (k *call) target(id peer.ID) *target {
	i, ok := sort.Find(len(k.targets), func(i int) int { return id.Compare(k.targets[i].id) })
	if !ok {
		return nil
	}
	return &k.targets[i]
}

// orphan returns the orphan that is a node, or nil.
func (k *call) orphan(id peer.ID) *orphan {
	i := slices.IndexFunc(k.orphans, func(o *orphan) bool { return o.node == id })
	if i < 0 {
		return nil
	}
	return k.orphans[i]
}

// update does what follows from a change of a call, and sets its timer.
func (c *Calls) update(now time.Time, k *call, out *protocol.Out) {
	c.advance(now, k, out)
	at := k.endAt
	if !k.done {
		at = deadline.Earliest(at, k.stopAt, k.missingAt, c.stalledAt(k), k.statusAt, k.leftAt)
		if !k.returned {
			at = deadline.Earliest(at, k.branches.Deadline())
		}
	}
	if k.done && (!k.forwarded || k.returned) {
		c.remove(k)
	} else {
		c.timers.Set(&k.timer, at)
	}
}

// remove ends all work for a call that is done.
func (c *Calls) remove(k *call) {
	i := slices.Index(c.calls, k)
	if i < 0 {
		return
	}
	c.calls = slices.Delete(c.calls, i, i+1)
	c.timers.Set(&k.timer, time.Time{})
	if k.forwarded {
		delete(c.byID, k.ID)
		c.numbers.Close(k.ID.Seq)
	}
}
