package caller

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Config has the limits of the calls that a node makes.
type Config struct {
	// OpenMax is the number of open calls. More are refused.
	OpenMax int
	// IndividualMax is the number of targets up to which each is called directly.
	IndividualMax int
	// TargetsMax is the number of targets whose sequence numbers are remembered.
	TargetsMax int
	// DirectMax is the number of other targets up to which the caller connects to all of them in advance. Values above
	// OneHopMax have no effect.
	DirectMax int
	// Requests limits the direct requests.
	Requests direct.Config
}

// Members is what the caller needs to know about the members of the cluster.
type Members interface {
	Self() *protocol.Entry
	Roster() *protocol.Roster
}

// Stats are counters since the start, and the number of open calls.
type Stats struct {
	OneHop, Widened, Forwarded, Individual uint64 // calls by their form; a widened one is counted twice
	Sent, Dispatched, Payloads, Late       uint64

	Requests direct.Stats

	Open, Kept, Unconfirmed int
}

// Calls are the calls that a node makes. It is not safe for concurrent use.
type Calls struct {
	cfg     Config
	self    peer.ID
	members Members
	links   *links.Table
	leaving bool
	stats   Stats

	calls      []*call                   // in the order of their start
	byID       map[protocol.CallID]*call // an individual call has an ID for each target
	numbers    once.Sequence             // of forwarded calls
	renewed    time.Time                 // when they got a new series
	individual *once.Sequences
	messages   *once.Sequences // see numbersOf
	requests   *direct.Requests
	timers     deadline.Queue[*call]
	frequency  Frequency
	wanted     wanted
	dialed     peer.Map[time.Time] // targets that still have no link, and when this node first dialed them
	treeUntil  time.Time           // calls can follow the tree of the last flood until then

	present   []*protocol.Member // see presentOf
	presentIn *protocol.Roster
}

// New returns the calls of a node.
func New(cfg Config, self peer.ID, members Members, table *links.Table, rng *rand.Rand) *Calls {
	return &Calls{
		cfg: cfg, self: self, members: members, links: table, byID: map[protocol.CallID]*call{},
		individual: once.NewSequences(cfg.TargetsMax), messages: once.NewSequences(cfg.TargetsMax).InSeries(1), requests: direct.New(cfg.Requests, table, rng),
	}
}

// Stats returns the counters and sizes.
func (c *Calls) Stats() Stats {
	s := c.stats
	s.Requests, s.Kept, s.Unconfirmed = c.requests.Stats, len(c.calls), c.requests.Unconfirmed()
	return s
}

// Held returns how many bytes of requests the calls hold.
func (c *Calls) Held() int {
	held := 0
	for _, k := range c.calls {
		held += len(k.Request.Payload)
	}
	return held
}

// Leave makes the node run no new calls of its own applications.
func (c *Calls) Leave() { c.leaving = true }

// Cancel ends a call, because the application does not need it any more.
func (c *Calls) Cancel(now time.Time, ref uint64, out *protocol.Out) {
	for _, k := range c.calls {
		if k.ref == ref && !k.done {
			c.abandon(now, k, "canceled by the caller", out)
			return
		}
	}
}

// LinkDown handles the end of a connection to a node.
func (c *Calls) LinkDown(now time.Time, id protocol.LinkID, node peer.ID, out *protocol.Out) {
	for _, k := range slices.Clone(c.calls) {
		if report, lost := k.branches.Down(now, id, c.self); lost && !k.returned && !k.done {
			k.report(now, report)
			if k.Round == echo.OneHop {
				c.flood(now, k, out)
			} else {
				c.linkBroke(now, k)
			}
		}
		if o := k.orphan(node); o != nil && o.open() {
			o.lost = true
			k.breakEdge(edge{c.self, node})
			c.linkBroke(now, k)
		}
		c.update(now, k, out)
	}
	c.requests.LinkDown(now, node, out)
	c.openLater(now)
}

// MemberChanged handles a change of a member. A target that is down gets its verdict. One that has left gets it a
// little later, because this news can overtake its result.
func (c *Calls) MemberChanged(now time.Time, ch protocol.MemberChange, out *protocol.Out) {
	if ch.Kind != protocol.ChangeDown && ch.Kind != protocol.ChangeLeft {
		return
	}
	c.forgetTree()
	c.dialed.Delete(ch.Member.Entry.ID)
	for _, k := range slices.Clone(c.calls) {
		t := k.target(ch.Member.Entry.ID)
		if t == nil || t.done {
			continue
		}
		t.member = ch.Member
		if t.hasLeft() && k.executed(t) == protocol.ExecutedMaybe {
			k.leftAt = now.Add(leftWait)
		} else {
			c.give(now, k, t, k.gone(t), out)
		}
		c.update(now, k, out)
	}
}

// Deadline returns when Wake should be called next, or zero.
func (c *Calls) Deadline() time.Time {
	return deadline.Earliest(c.timers.First(), c.requests.Deadline(), c.wanted.openAt)
}

// Wake does what is due.
func (c *Calls) Wake(now time.Time, out *protocol.Out) {
	for t := c.timers.Due(now); t != nil; t = c.timers.Due(now) {
		c.wake(now, t.Owner, out)
	}
	if deadline.Due(now, c.wanted.openAt) {
		c.openSome(now, out)
	}
	for _, r := range c.requests.Wake(now, out) {
		if k, t := c.find(r.Call.ID, r.To.Entry.ID); t != nil && !t.done && !k.mayReturn(t) {
			c.give(now, k, t, k.unreachable(t), out)
			c.update(now, k, out)
		}
	}
}

func (c *Calls) wake(now time.Time, k *call, out *protocol.Out) {
	if deadline.Due(now, k.endAt) {
		if !k.done {
			c.giveRest(now, k, k.noReply, out)
		}
		c.stop(k, out)
		c.remove(k)
		return
	}
	if deadline.Due(now, k.stopAt) {
		c.stopHere(k, protocol.DeadlinePassed, out)
	}
	if deadline.Due(now, k.leftAt) {
		k.leftAt = time.Time{}
		for i := range k.targets {
			if t := &k.targets[i]; !t.done && t.hasLeft() {
				c.give(now, k, t, k.gone(t), out)
			}
		}
	}
	for _, r := range k.branches.Silent(now, c.self) {
		k.report(now, r)
	}
	if deadline.Due(now, c.stalledAt(k)) {
		c.tryOtherPaths(now, k, out)
	}
	if deadline.Due(now, k.missingAt) {
		k.missingAt = time.Time{}
		c.callMissing(now, k, out)
	}
	if deadline.Due(now, k.statusAt) {
		k.statusAt = time.Time{}
		c.askStatus(now, k, out)
	}
	c.update(now, k, out)
}
