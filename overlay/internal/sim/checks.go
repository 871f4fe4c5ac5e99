package sim

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// checks has the invariants that are checked in each simulation. docs/contributing/invariants.md explains them.
type checks struct {
	world   *World
	byID    map[peer.ID]*Node
	hostile bool // a hostile node sends calls; calls without a caller are valid

	views      viewChecks
	broadcasts broadcastChecks
	directory  directoryChecks
	calls      callChecks
	state      stateChecks
}

func (c *checks) init(w *World) {
	c.world, c.byID = w, map[peer.ID]*Node{}
	c.broadcasts = broadcastChecks{
		byID: map[protocol.MsgID]*broadcast{}, gaps: map[streamKey]uint64{},
		reached: map[streamKey]uint64{}, earlyGapAt: map[streamKey]time.Duration{},
	}
	c.state = stateChecks{world: w, ended: map[string]endedValue{}, lost: map[lostKey]lostValue{}}
	c.views.world, c.broadcasts.world, c.directory.world, c.calls.world = w, w, w, w
}

func (c *checks) started(n *Node) {
	c.byID[n.ID] = n
	c.views.of = append(c.views.of, &nodeViews{})
	c.calls.open = append(c.calls.open, 0)
	c.directory.started(n)
}

func (c *checks) ended(n *Node) { c.calls.open[n.Index] = 0 }

// before is called before a node processes an input.
func (c *checks) before(n *Node, in protocol.Input) {
	if n.lie == nil {
		c.directory.before(n, in)
	}
	if r, ok := in.(protocol.Received); ok {
		n.mayReceive(r)
	}
}

// after is called with the outputs of a node.
func (c *checks) after(n *Node, in protocol.Input, out []protocol.Output) {
	if n.lie != nil {
		return
	}
	c.directory.after(n, in, out)
	c.views.after(n, in, out)
	for _, o := range out {
		if _, isChange := o.(protocol.MembersChanged); n.above != nil && !isChange {
			continue
		}
		switch o := o.(type) {
		case protocol.Published:
			c.broadcasts.published(n, o)
		case protocol.Deliver:
			c.broadcasts.deliver(n, o)
		case protocol.Gap:
			c.broadcasts.gap(n, o)
		case protocol.MembersChanged:
			c.directory.changed(n, o)
		case protocol.StateWritten:
			c.state.written(n, o)
		case protocol.StateChanged:
			c.state.changed(n, o)
		case protocol.StateSynced:
			n.synced = len(n.shown)
		case protocol.SharedChanged:
			n.sharedChanged(o)
		case protocol.SharedCopied:
			n.shared.copied = o
		case protocol.CallStarted:
			c.calls.started(n, o)
		case protocol.CallVerdict:
			c.calls.verdict(n, o)
		case protocol.CallDone:
			c.calls.done(n, o)
		case protocol.CallRefused:
			c.calls.refused(n, o)
		default:
		}
	}
}

// all checks the state of all nodes.
func (c *checks) all() {
	for _, n := range c.world.Nodes {
		if n.Living() && n.core != nil && n.lie == nil {
			c.views.state(n)
			c.directory.state(n)
		}
	}
	c.broadcasts.connection()
	c.world.forgetClosed()
}

// violation checks that a correct node sends nothing that others report as the message of a hostile one, whatever it has received.
func (c *checks) violation(n *Node, o protocol.Ignored) {
	if l, side := n.find(o.Link); l != nil && o.IsViolation() {
		if from := l.ends[1-side].node; from.core != nil && from.lie == nil {
			c.world.Fail("%v takes the correct node %v for a hostile one: %s", n, from, o.Why)
		}
	}
}

// fatal checks D3: a node ends by itself only if another process has its name, or had it a short time ago.
func (c *checks) fatal(n *Node, why string) {
	for _, o := range c.world.Nodes {
		if o != n && o.Name == n.Name && (o.Living() || c.world.now-o.ended < 10*time.Second) {
			return
		}
	}
	c.world.Fail("D3: %v ends although no other node has its name: %s", n, why)
}
