package caller

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Call handles a CALL of this node that another node has forwarded back.
func (c *Calls) Call(now time.Time, on protocol.LinkID, m protocol.Call, out *protocol.Out) {
	if k := c.byID[m.ID]; k != nil && k.branches.CallDuplicate(on, m.Round) {
		c.update(now, k, out)
		return
	}
	out.Add(protocol.Send{Link: on, Msg: protocol.CallDuplicate{ID: m.ID, Round: m.Round}})
}

// CallAccepted handles CALL_ACCEPTED.
func (c *Calls) CallAccepted(now time.Time, on protocol.LinkID, from peer.ID, m protocol.CallAccepted, out *protocol.Out) {
	if k := c.byID[m.ID]; k != nil && k.branches.CallAccepted(now, on, m.Round) {
		k.receipt(now, protocol.Receipt{Node: from, Parent: c.self, Round: m.Round})
		c.update(now, k, out)
	}
}

// CallDuplicate handles CALL_DUPLICATE.
func (c *Calls) CallDuplicate(now time.Time, on protocol.LinkID, m protocol.CallDuplicate, out *protocol.Out) {
	if k := c.byID[m.ID]; k != nil && k.branches.CallDuplicate(on, m.Round) {
		c.update(now, k, out)
	}
}

// Echo handles ECHO and PART.
func (c *Calls) Echo(now time.Time, on protocol.LinkID, from peer.ID, m protocol.Echo, out *protocol.Out) {
	k := c.byID[m.ID]
	if k == nil || !k.forwarded {
		out.Add(protocol.Ignored{Why: "results_of_unknown_call", Peer: from})
		if !m.Final {
			out.Add(protocol.Send{Link: on, Msg: protocol.Cancel{ID: m.ID}})
		}
		return
	}
	k.silent.Remove(from)
	if k.branches.Echo(now, on, &m) {
		k.receipt(now, protocol.Receipt{Node: from, Parent: c.self, Round: m.Round})
	}
	c.reported(now, k, from, &m, out)
	c.update(now, k, out)
}

// OrphanResults handles ORPHAN_RESULTS: a node that lost its parent returns its results to the caller.
func (c *Calls) OrphanResults(now time.Time, on protocol.LinkID, from peer.ID, m protocol.Echo, out *protocol.Out) {
	k := c.byID[m.ID]
	if k == nil || k.done || !k.forwarded {
		out.Add(protocol.Send{Link: on, Msg: protocol.Cancel{ID: m.ID}})
		return
	}
	o := k.orphan(from)
	if o == nil {
		if len(k.orphans) >= len(k.targets)+16 {
			out.Add(protocol.Ignored{Why: "too_many_direct_reports", Peer: from})
			return
		}
		o = &orphan{node: from, round: m.Round}
		k.orphans = append(k.orphans, o)
	}
	if o.lost || o.round != m.Round {
		*o = orphan{node: from, round: m.Round}
	}
	o.final, o.spread = o.final || m.Final, o.spread || m.Spread
	if m.Round == k.Round {
		k.receipt(now, protocol.Receipt{Node: from, Parent: c.self, Round: m.Round})
		delete(k.broken, edge{c.self, from})
		k.returned = k.returned && o.final
	}
	c.reported(now, k, from, &m, out)
	c.update(now, k, out)
}

// reported uses what other nodes report about a call.
func (c *Calls) reported(now time.Time, k *call, from peer.ID, m *protocol.Echo, out *protocol.Out) {
	for _, r := range m.Receipts {
		if r.Round = m.Round; m.Round == k.Round {
			k.receipt(now, r)
		} else if t := k.target(r.Node); t != nil {
			k.confirm(now, t, protocol.StageReceived)
		}
	}
	broken := false
	for _, r := range m.PeerReports {
		if r.Kind == protocol.ReportSilent && m.Round != k.Round {
			continue // the call has taken other paths since
		}
		k.report(now, r)
		broken = broken || r.Kind == protocol.ReportReset
	}
	for _, r := range m.Results {
		c.remoteResult(now, k, from, r, out)
	}
	if broken {
		c.linkBroke(now, k)
	}
}

// Answer handles ANSWER: a target confirms a direct request, or returns its result.
func (c *Calls) Answer(now time.Time, from peer.ID, m protocol.Answer, out *protocol.Out) {
	k, t := c.find(m.ID, m.Node)
	if t != nil {
		c.requests.Responded(now, &t.request)
	}
	switch {
	case t == nil || !m.ID.Target.IsZero() && m.ID.Target != m.Node:
		c.stats.Late++
		out.Add(protocol.Ignored{Why: "late_result", Peer: from})
		return
	case m.Result != nil:
		m.Result.Node = m.Node
		if once.IsForgotten(&m.Result.Result) {
			c.renew(now, m.ID)
		}
		c.remoteResult(now, k, from, *m.Result, out)
	default:
		k.confirm(now, t, protocol.StageReceived)
		c.requests.Confirmed(now, &t.request)
	}
	c.update(now, k, out)
}

// renewEvery is the minimum duration of a series of numbers, because each one needs memory on all nodes.
const renewEvery = 10 * time.Second

// renew is called when a node has not run a call, as if it had seen its number before. Then a hostile node has probably used the next numbers
// of this one, so the next calls get others.
func (c *Calls) renew(now time.Time, id protocol.CallID) {
	switch {
	case !id.Target.IsZero():
		c.individual.To(id.Target).Renew(now, id.Seq)
		c.messages.To(id.Target).Renew(now.Add(1), id.Seq) // the two must not get the same series
	case now.Sub(c.renewed) >= renewEvery:
		c.renewed = now
		c.numbers.Renew(now, id.Seq)
	}
}

// Status handles STATUS_ANSWER: the progress of a target.
func (c *Calls) Status(now time.Time, from peer.ID, m protocol.StatusAnswer, out *protocol.Out) {
	k, t := c.find(m.ID, m.Node)
	switch {
	case t == nil || m.Stage == 0:
	case m.Node == c.self:
		out.Add(protocol.Ignored{Why: "forged_own_result", Peer: from})
	default:
		k.confirm(now, t, m.Stage)
		k.branches.SetAwaited(now, t.id, false)
		if m.Result != nil {
			m.Result.Node = m.Node
			c.remoteResult(now, k, from, *m.Result, out)
			c.update(now, k, out)
		}
	}
}

// Helpless handles HELPLESS: a neighbor could not reach a target.
func (c *Calls) Helpless(now time.Time, from protocol.PeerInfo, m protocol.Helpless, out *protocol.Out) {
	if _, t := c.find(m.ID, m.Target); t != nil {
		c.requests.NotHelped(now, &t.request, from, out)
	}
}

// AskFailed handles a direct request that could not be sent.
func (c *Calls) AskFailed(now time.Time, id protocol.CallID, to peer.ID, why protocol.DialWhy, out *protocol.Out) {
	c.requests.Unreachable(now, to, why)
	if _, t := c.find(id, to); t != nil {
		c.requests.NotSent(now, &t.request, why, out)
	}
}

// Pull handles PULL: another node wants the payload of a call.
func (c *Calls) Pull(on protocol.LinkID, m protocol.Pull, out *protocol.Out) {
	k := c.byID[m.ID]
	if k == nil {
		out.Add(protocol.Send{Link: on, Msg: protocol.CallBody{ID: m.ID, Gone: true}})
		return
	}
	c.stats.Payloads++
	out.Add(protocol.Send{Link: on, Msg: protocol.CallBody{ID: m.ID, Payload: k.Request.Payload}})
}

// extrasMax limits the results of nodes that are not targets, for each call.
const extrasMax = 1024

// remoteResult uses a result that another node sent. It cannot be the result of this node.
func (c *Calls) remoteResult(now time.Time, k *call, from peer.ID, r protocol.NodeResult, out *protocol.Out) {
	if r.Node == c.self {
		out.Add(protocol.Ignored{Why: "forged_own_result", Peer: from})
		return
	}
	c.result(now, k, r, out)
}

// result gives a target the verdict that it has reported itself. If the reply is missing because it is large, the caller
// fetches it first.
func (c *Calls) result(now time.Time, k *call, r protocol.NodeResult, out *protocol.Out) {
	t := k.target(r.Node)
	switch {
	case t == nil:
		// A node that joined during the call may have run it. A refusal of such a node is not interesting.
		if !k.done && r.Result.Executed != protocol.ExecutedNo && k.extras.Len() < extrasMax && k.extras.Add(r.Node) {
			out.Add(protocol.CallVerdict{
				Ref: k.ref, Node: r.Node, Verdict: r.Result.Outcome, Executed: r.Result.Executed,
				Stage: r.Result.Stage, Elapsed: now.Sub(k.Began), Reason: r.Result.Reason, Result: r.Result, Extra: true, Name: r.Name,
			})
		}
	case t.done:
		k.late++
		c.stats.Late++
	case int(r.Result.Size) > len(r.Result.Payload):
		k.confirm(now, t, protocol.StageFinished)
		t.request.To = t.member
		t.executed = r.Result.Executed
		c.requests.Fetch(now, &t.request, int(r.Result.Size))
	default:
		if r.Result.Outcome == protocol.Replied {
			k.replied++
		}
		k.confirm(now, t, r.Result.Stage)
		c.give(now, k, t, protocol.CallVerdict{
			Verdict: r.Result.Outcome, Executed: r.Result.Executed, Stage: max(r.Result.Stage, protocol.StageReceived),
			Reason: r.Result.Reason, Result: r.Result,
		}, out)
	}
}
