package receiver

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// refusal returns the result of a call that this node does not run, and whether it does not.
func (r *Calls) refusal(now time.Time, c *call) (protocol.Result, bool) {
	self := r.members.Self()
	switch refusal, refuses := once.Refusal(self, r.leaving, c.Select.Draining); {
	case !c.Select.Match(self):
		return unselected("the node is not selected by the call's targets"), true
	case refuses:
		return refusal, true
	case !now.Before(c.Deadline):
		return once.Rejected("the request arrived after the caller's deadline"), true
	case r.started.After(c.Began):
		return unselected("the node started after the call"), true
	}
	return protocol.Result{}, false
}

func unselected(why string) protocol.Result {
	r := once.Rejected(why)
	r.Code = protocol.CodeUnselected
	return r
}

// decide passes the request to the application, or rejects it.
func (r *Calls) decide(now time.Time, c *call, out *protocol.Out) {
	if c.state != undecided {
		return
	}
	switch refusal, refuses := r.refusal(now, c); {
	case refuses:
		r.finish(now, c, refusal, out)
	case !c.complete():
		c.state = incomplete
	default:
		c.state = running
		r.stats.Dispatched++
		out.Add(protocol.Dispatch{ID: c.ID, From: c.From, Direct: c.direct, Request: c.Request, Budget: c.Deadline.Sub(now)})
	}
}

// Result handles the response of the application to a Dispatch.
func (r *Calls) Result(now time.Time, id protocol.CallID, result protocol.Result, out *protocol.Out) {
	c := r.calls[id]
	if c == nil || c.state != running {
		r.stats.Late++
		out.Add(protocol.Ignored{Why: "late_handler_reply", Peer: id.Caller})
		return
	}
	r.finish(now, c, result, out)
}

// finish records the result and returns it to all nodes that wait for it.
func (r *Calls) finish(now time.Time, c *call, result protocol.Result, out *protocol.Out) {
	result.Size = uint32(len(result.Payload))
	c.state, c.result = finished, result
	r.keep(c)
	if c.receiptAt = (time.Time{}); len(c.waiting) > 0 {
		r.series.add(now, c)
	}
	for _, l := range c.waiting {
		own := r.own(c.result)
		out.Add(protocol.Send{Link: l, Msg: protocol.Answer{ID: c.ID, Node: r.self, Result: &own}})
	}
	isRelayed := c.forwarding() && c.relay.Carries(len(result.Payload))
	c.isUnfetched = len(c.waiting) == 0 && !isRelayed
	c.waiting = nil
	if c.forwarding() {
		c.relay.Finished(r.relayed(c))
	}
	r.update(now, c, out)
}

// stop ends the handler at the deadline. The application has a moment to report whether it had started.
func (r *Calls) stop(now time.Time, c *call, out *protocol.Out) {
	c.stopAt, c.expireAt = time.Time{}, now.Add(echo.Flush)
	switch c.state {
	case running:
		out.Add(protocol.CancelDispatch{ID: c.ID, Why: protocol.DeadlinePassed})
	case incomplete:
		r.finish(now, c, protocol.Result{
			Outcome: protocol.TimedOut, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived,
			Reason: "the request's payload did not arrive before the deadline",
		}, out)
	}
}

// cancel ends a call on this node and on the nodes behind it.
func (r *Calls) cancel(now time.Time, c *call, why string, out *protocol.Out) {
	if c.state == running {
		out.Add(protocol.CancelDispatch{ID: c.ID, Why: why})
	}
	if !c.settled() {
		c.state = canceled
	}
	c.isUnfetched = false
	c.waiting = nil
	if c.relay != nil {
		c.relay.Cancel(out)
	}
	r.update(now, c, out)
}

// own returns a result of this node.
func (r *Calls) own(result protocol.Result) protocol.NodeResult {
	return protocol.NodeResult{Node: r.self, Incarnation: r.members.Self().Incarnation, Result: result}
}

// relayed returns the result of a call for the parent. It has the name of this node if the call can reach nodes that the caller
// does not know.
func (r *Calls) relayed(c *call) protocol.NodeResult {
	result := r.own(c.result)
	if c.Round > echo.OneHop && c.Select.IDs == nil {
		result.Name = r.members.Self().Name
	}
	return result
}

// Overloaded returns the result of a call that exceeds a limit of this node.
func (r *Calls) Overloaded() protocol.NodeResult {
	return protocol.NodeResult{Node: r.self, Result: protocol.Result{
		Outcome: protocol.Overloaded, Executed: protocol.ExecutedNo, Stage: protocol.StageFinished,
		Reason: "the node has too many open calls, or no memory for the request",
	}}
}
