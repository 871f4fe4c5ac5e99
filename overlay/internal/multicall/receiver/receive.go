package receiver

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Call handles CALL.
func (r *Calls) Call(now time.Time, on protocol.LinkID, from protocol.PeerInfo, m protocol.Call, out *protocol.Out) {
	seen := func() { out.Add(protocol.Send{Link: on, Msg: protocol.CallDuplicate{ID: m.ID, Round: m.Round}}) }
	c, how := r.admit(now, on, from, m, out)
	switch {
	case how == isTooMany: // the call is not forwarded
		out.Add(protocol.Send{Link: on, Msg: protocol.CallAccepted{ID: m.ID, Round: m.Round}})
		out.Add(protocol.Send{Link: on, Msg: protocol.Echo{
			ID: m.ID, Round: m.Round, Final: true, Spread: true, Results: []protocol.NodeResult{r.Overloaded()},
		}})
	case how == isOld:
		seen()
	case c.relay != nil && m.Round <= c.relay.Round():
		if !r.duplicate(c, on, m.Round) {
			seen()
		}
		r.addSource(now, c, on, out)
		if !c.relay.Forwarded() && len(r.others(c)) == 0 { // all neighbors have the call
			r.forward(now, c, out)
		}
		r.update(now, c, out)
	case c.state == canceled:
		seen()
	default:
		r.join(now, c, on, from, m, out)
	}
}

// join handles a call that arrives for the first time, or for the first time in its round: it forwards the call, and then
// runs the handler. If the payload is missing, this waits until the node has it.
func (r *Calls) join(now time.Time, c *call, on protocol.LinkID, from protocol.PeerInfo, m protocol.Call, out *protocol.Out) {
	r.reopen(c)
	if len(c.Request.Payload) == 0 && m.Size == c.Size { // a forged copy can have another size
		r.setPayload(c, m.Request.Payload, from.ID)
	}
	if c.Select.IDs == nil { // a copy for this node alone has omitted them
		c.Select.IDs = m.Select.IDs
	}
	c.Round, c.sources, c.payload.tried = m.Round, []protocol.LinkID{on}, 0
	r.plantTree(c)
	waits := r.links.Waits(c.Deadline.Sub(now))
	c.joined = echo.Join(now, r.self, links.Link{ID: on, Node: from.ID}, &c.Call.Call, waits, out)
	c.relay = &c.joined
	if c.state == finished { // in an earlier round, or for a direct request
		c.relay.Finished(r.relayed(c))
	}
	if !r.needsPayload(now, c) {
		r.forward(now, c, out)
	}
	r.received(now, c, out)
}

// needsPayload reports whether this node waits for the payload to run the call.
func (r *Calls) needsPayload(now time.Time, c *call) bool {
	if c.complete() || c.state != undecided {
		return !c.complete() && c.state == incomplete
	}
	_, refuses := r.refusal(now, c)
	return !refuses
}

// others returns the links over which a call is forwarded: those to neighbors that are not known to have it.
func (r *Calls) others(c *call) []links.Link {
	return slices.DeleteFunc(r.links.Neighbors(), func(l links.Link) bool {
		return slices.Contains(c.sources, l.ID) || r.isOffTree(c, l.ID)
	})
}

// forward forwards a call.
func (r *Calls) forward(now time.Time, c *call, out *protocol.Out) {
	if c.forwarding() && !c.relay.Forwarded() {
		c.relay.Forward(now, r.links.Message(now, &c.Call), r.others(c), out)
		r.stats.Forwarded += uint64(c.relay.Len())
	}
}

// received continues with a call, of which a copy has just arrived.
func (r *Calls) received(now time.Time, c *call, out *protocol.Out) {
	if c.complete() {
		r.payloadArrived(now, c, out)
	}
	r.decide(now, c, out)
	r.fetchPayload(now, c, out)
	r.update(now, c, out)
}

// waitingMax limits the nodes that wait for the result of one call.
const waitingMax = 16

// Ask handles ASK, a direct request: the node runs the call if it is new, and returns the result otherwise. It always
// replies.
func (r *Calls) Ask(now time.Time, on protocol.LinkID, from protocol.PeerInfo, m protocol.Ask, out *protocol.Out) {
	id := m.Call.ID
	answer := func(result *protocol.NodeResult) {
		out.Add(protocol.Send{Link: on, Msg: protocol.Answer{ID: id, Node: r.self, Result: result}})
	}
	if !id.Target.IsZero() && id.Target != r.self {
		out.Add(protocol.Ignored{Why: "call_for_wrong_node", Peer: from.ID})
		return
	}
	c, how := r.admit(now, on, from, m.Call, out)
	switch {
	case how == isTooMany:
		result := r.Overloaded()
		answer(&result)
		return
	case how == isOld, c.state == canceled, c.state == skipped:
		result := protocol.NodeResult{Node: r.self, Result: once.Forgotten()}
		answer(&result)
		return
	case c.state == finished:
		r.finished.release(c)
		result := r.own(c.result)
		answer(&result)
		return
	}
	if how == isNew && r.series.includes(now, c) {
		c.receiptAt = now.Add(echo.ReceiptAfter)
	} else {
		answer(nil)
	}
	if !slices.Contains(c.waiting, on) {
		if c.waiting = append(c.waiting, on); len(c.waiting) > waitingMax {
			c.waiting = c.waiting[1:]
		}
	}
	if size := len(m.Call.Request.Payload); !c.complete() && size == int(c.Size) && r.hasRoom(id.Caller, size) {
		r.setPayload(c, m.Call.Request.Payload, from.ID)
	}
	r.preferSource(now, c, on, out)
	r.received(now, c, out)
}

// Status handles STATUS_ASK: it returns the progress of a call and does not run it.
func (r *Calls) Status(on protocol.LinkID, m protocol.StatusAsk, out *protocol.Out) {
	a := protocol.StatusAnswer{ID: m.ID, Node: r.self}
	if c := r.calls[m.ID]; c != nil {
		a.Stage = protocol.StageReceived
		switch c.state {
		case running:
			a.Stage = protocol.StageStarted
		case finished:
			r.finished.release(c)
			own := r.own(c.result)
			a.Stage, a.Result = protocol.StageFinished, &own
		}
	}
	out.Add(protocol.Send{Link: on, Msg: a})
}

// CallAccepted handles CALL_ACCEPTED.
func (r *Calls) CallAccepted(now time.Time, on protocol.LinkID, m protocol.CallAccepted, out *protocol.Out) {
	if c := r.calls[m.ID]; c != nil && c.relay != nil && c.relay.CallAccepted(now, on, m.Round) {
		r.update(now, c, out)
	}
}

// CallDuplicate handles CALL_DUPLICATE.
func (r *Calls) CallDuplicate(now time.Time, on protocol.LinkID, m protocol.CallDuplicate, out *protocol.Out) {
	if c := r.calls[m.ID]; c != nil && c.relay != nil && r.duplicate(c, on, m.Round) {
		r.update(now, c, out)
	}
}

// Echo handles ECHO and PART. If this node has finished the call, the sender need not continue.
func (r *Calls) Echo(now time.Time, on protocol.LinkID, from protocol.PeerInfo, m protocol.Echo, out *protocol.Out) {
	c := r.calls[m.ID]
	if c != nil && c.forwarding() {
		if r.stats.GatheredBytes >= r.cfg.GatheredBytes || c.gathered >= r.cfg.GatheredBytes/4 {
			out.Add(protocol.Ignored{Why: "call_reports_limit_reached", Peer: from.ID})
			m.Results, m.Receipts, m.PeerReports = nil, nil, nil
		}
		m.Results = c.relay.Trim(m.Results, r.cfg.MayCarry)
		c.relay.Echo(now, on, &m)
		r.update(now, c, out)
		return
	}
	out.Add(protocol.Ignored{Why: "results_of_unknown_call", Peer: from.ID})
	if c == nil && !m.Final {
		out.Add(protocol.Send{Link: on, Msg: protocol.Cancel{ID: m.ID}})
	}
}

// Cancel handles CANCEL. A call that has not arrived yet will not run.
func (r *Calls) Cancel(now time.Time, m protocol.Cancel, out *protocol.Out) {
	if c := r.calls[m.ID]; c != nil {
		r.cancel(now, c, "canceled by the caller", out)
		return
	}
	// The message does not name the oldest open call, so lower numbers must stay valid.
	if w := r.callers.Window(now, m.ID, 0, now); w != nil {
		w.Add(m.ID.Seq)
	}
}
