package echo

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// Flush is how long a relay waits for more results before it sends a PART. Longer: fewer messages, later results.
	Flush        = 2 * time.Millisecond
	FlushBytes   = 16 << 10 // of replies, which are sent at once
	FlushResults = 64       // the same for the number of results

	// ReceiptAfter is when a node sends CALL_ACCEPTED in round OneHop if it has no result yet.
	ReceiptAfter = 10 * time.Millisecond

	// InlineReply is the largest reply, in bytes, that relays carry. The caller fetches a larger one from its node.
	InlineReply = 8 << 10
	// RelayBytes is how many bytes of replies a relay always carries for a call, and keeps to repeat them. It carries
	// more only while there is room, see Trim.
	RelayBytes = 64 << 10
)

// Relay is the part of a node in a call that it received over a link. It has a parent, to which it returns its own result
// and those of the nodes behind it.
type Relay struct {
	Branches
	self      peer.ID
	id        protocol.CallID
	caller    protocol.PeerInfo
	parent    links.Link
	forwarded bool // the branches are complete
	orphan    bool // without a parent: reports go to the caller
	closed    bool // the last report was sent, or the call was canceled

	unsent updates
	sent   updates // kept, because an orphan repeats them
	resend bool    // what was sent is lost: the next report repeats it
	spread bool    // Spread in the last report

	joinedAt  time.Time
	receiptAt time.Time // CALL_ACCEPTED is sent then, in round OneHop
	flushAt   time.Time // a PART with news is sent then
	aliveAt   time.Time // an empty PART is sent then
	interval  time.Duration
}

// Join makes a node part of a call that it has received from a parent. Except in round OneHop, Forward must follow.
func Join(
	now time.Time, self peer.ID, parent links.Link, m *protocol.Call, waits links.Waits, out *protocol.Out,
) Relay {
	r := Relay{
		round: m.Round, waits: waits, self: self, id: m.ID, caller: m.From, parent: parent,
		interval: AliveMin, joinedAt: now,
	}
	if m.Round == OneHop {
		r.forwarded = true
		r.spread = true
		r.receiptAt = now.Add(waits.Delay(ReceiptAfter))
		return r // without empty PARTs: the caller needs only the receipt, and no node waits behind this one
	}
	r.aliveAt = now.Add(waits.Delay(AliveMin))
	if m.Round != Tree {
		out.Add(protocol.Send{Link: parent.ID, Msg: protocol.CallAccepted{ID: m.ID, Round: m.Round}})
	}
	r.unsent.receipts = []protocol.Receipt{{Node: self, Parent: parent.Node, Round: m.Round}}
	return r
}

// Forward forwards the call over links. m is the call as of now.
func (r *Relay) Forward(now time.Time, m protocol.Call, to []links.Link, out *protocol.Out) {
	r.forwarded = true
	r.Branches = Send(now, m, to, r.waits, out)
}

// Forwarded reports whether the call was forwarded.
func (r *Relay) Forwarded() bool { return r.forwarded }

// Spread reports whether the call has reached all nodes behind this one that it can reach.
func (r *Relay) Spread() bool { return r.forwarded && r.Branches.Spread() }

// Leave leaves a parent that is too slow. From now on, this node reports to the caller.
func (r *Relay) Leave(out *protocol.Out) {
	if !r.closed && !r.orphan && r.parent.Node != r.caller.ID {
		out.Add(protocol.Send{Link: r.parent.ID, Msg: protocol.Echo{ID: r.id, Round: r.round, Final: true, Spread: true}})
		r.orphan, r.resend = true, true
	}
}

// Memory returns the approximate memory of all reports that the node has for its parent, in bytes.
func (r *Relay) Memory() int { return r.unsent.memory() + r.sent.memory() }

// Open reports whether the node still owes its parent a result.
func (r *Relay) Open() bool { return !r.closed }

// Carries reports whether this node's own reply of some bytes travels with its result. The caller fetches a larger one.
func (r *Relay) Carries(bytes int) bool {
	return bytes <= InlineReply || r.round == OneHop && bytes <= InlineOneHop
}

// Finished adds the result of this node's own handler.
func (r *Relay) Finished(result protocol.NodeResult) {
	if !r.Carries(len(result.Result.Payload)) {
		result.Result.Payload = nil
	}
	r.unsent.addResult(result)
}

// Trim returns a child's results without the replies beyond RelayBytes. Their sizes remain, so the caller fetches them
// from their nodes. That costs it a connection for each, so the replies stay if hasRoom reports that the link to the
// parent can take their bytes. An orphan has no such link.
func (r *Relay) Trim(
	results []protocol.NodeResult, hasRoom func(parent protocol.LinkID, bytes int) bool,
) []protocol.NodeResult {
	bytes := 0
	for i := range results {
		bytes += len(results[i].Result.Payload)
	}
	left := RelayBytes - r.unsent.bytes - r.sent.bytes
	if bytes == 0 || bytes <= left || (hasRoom != nil && !r.orphan && hasRoom(r.parent.ID, bytes)) {
		return results
	}
	trimmed := slices.Clone(results)
	dropReplies(trimmed, left)
	return trimmed
}

// Echo adds what a child reports. Call Trim for its results first.
func (r *Relay) Echo(now time.Time, on protocol.LinkID, m *protocol.Echo) {
	if s := r.find(on, m.Round); s != nil && s.silent && s.reports <= reportsMax {
		// The child was only late. Another receipt takes the report back.
		r.unsent.receipts = append(r.unsent.receipts, protocol.Receipt{Node: s.Node, Parent: r.self, Round: r.round})
	}
	r.Branches.Echo(now, on, m)
	for _, result := range m.Results {
		r.unsent.addResult(result)
		r.unsent.hasWaited = r.unsent.hasWaited || !m.Final
	}
	if m.Round == r.round { // receipts of an earlier round name parents that are no longer valid
		r.unsent.receipts = append(r.unsent.receipts, m.Receipts...)
	}
	r.unsent.reports = append(r.unsent.reports, m.PeerReports...)
}

// Update sends the last report if nothing is missing, and otherwise plans a PART. ready reports whether this node's own
// handler has finished or will not run.
func (r *Relay) Update(now time.Time, ready bool, out *protocol.Out) {
	switch {
	case r.closed:
	case ready && r.Resolved():
		r.report(true, out)
	case r.unsent.empty() && r.spread == r.Spread():
	case r.unsent.bytes >= FlushBytes || len(r.unsent.results) >= FlushResults:
		r.flush(now, out)
	default:
		r.flushAt = deadline.Earliest(r.flushAt, now.Add(r.mergeFor(now)))
	}
}

// mergeFor returns how long news may wait for more. If each node passed each result on at once, the messages would grow
// with the depth of the tree, and the nodes near the caller would fall behind.
func (r *Relay) mergeFor(now time.Time) time.Duration {
	switch longest := r.waits.Delay(AliveMin); {
	case longest > AliveMin: // an overload
		return longest
	case len(r.sent.reports) > 0: // the caller knows of the trouble, and in an outage there are hundreds of reports
		return AliveMin
	case r.unsent.hasWaited || len(r.unsent.reports) > 0:
		return Flush
	case r.round == Tree && r.sent.empty(): // usually one ECHO is the only response
		return AliveMin
	case r.spread != r.Spread():
		return Flush
	case len(r.unsent.results) == 0:
		return AliveMin
	}
	return min(max(Flush, now.Sub(r.joinedAt)), AliveMin)
}

// Deadline returns when Wake should be called next, or zero.
func (r *Relay) Deadline() time.Time {
	if r.closed {
		return time.Time{}
	}
	return deadline.Earliest(r.flushAt, r.aliveAt, r.receiptAt, r.silentAt)
}

// Wake does what is due: CALL_ACCEPTED, a PART, and reports about silent branches.
func (r *Relay) Wake(now time.Time, out *protocol.Out) {
	if r.closed {
		return
	}
	if deadline.Due(now, r.receiptAt) {
		r.receiptAt = time.Time{}
		out.Add(protocol.Send{Link: r.parent.ID, Msg: protocol.CallAccepted{ID: r.id, Round: r.round}})
	}
	switch alive := deadline.Due(now, r.aliveAt); {
	case deadline.Due(now, r.flushAt), alive && !r.unsent.empty():
		r.flush(now, out)
	case alive:
		r.interval = min(2*r.interval, aliveMax)
		r.aliveAt = now.Add(r.waits.Delay(r.interval))
		r.report(false, out)
	}
	r.unsent.reports = append(r.unsent.reports, r.Silent(now, r.self)...)
}

// LinkDown handles the end of a link to a node. It returns true if the reports of this node may be lost, and now go to
// the caller directly.
func (r *Relay) LinkDown(now time.Time, id protocol.LinkID, node peer.ID, ready bool, out *protocol.Out) bool {
	if r.closed {
		return false
	}
	if report, lost := r.Down(now, id, r.self); lost {
		r.unsent.reports = append(r.unsent.reports, report)
	}
	if r.parent.ID != id && (!r.orphan || node != r.caller.ID) {
		return false
	}
	r.orphan, r.resend = true, true
	if !ready || !r.Resolved() {
		r.flush(now, out)
	}
	return true
}

// ReportLost makes the next report repeat everything, because the caller did not receive the last one.
func (r *Relay) ReportLost(round uint8) { r.resend = r.resend || round == r.round }

// Expire sends the last report at the deadline, with a list of the nodes that did not finish.
func (r *Relay) Expire(now time.Time, ready bool, out *protocol.Out) {
	if r.closed {
		return
	}
	r.unsent.reports = append(r.unsent.reports, r.Pending(now, r.self)...)
	if !ready {
		r.unsent.reports = append(r.unsent.reports, protocol.PeerReport{
			Witness: r.self, Node: r.self, Kind: protocol.ReportPending, Received: true,
		})
	}
	r.report(true, out)
}

// Cancel ends the call for this node and for the nodes behind it.
func (r *Relay) Cancel(out *protocol.Out) {
	if !r.closed {
		r.closed, r.unsent, r.sent = true, updates{}, updates{}
		r.Branches.Cancel(r.id, out)
	}
}
