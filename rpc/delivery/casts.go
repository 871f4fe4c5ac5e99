package delivery

import (
	"cmp"
	"slices"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A cast can overtake an earlier one that is larger, or that is sent again over another path. So casts have ascending
// numbers, and each one names the previous cast to the same node while that is still open. The target restores the order
// (invariant M10).

// droppedMax limits the methods whose dropped casts are counted. Casts to further methods are not dropped.
const droppedMax = 4096

type castTarget struct {
	node   peer.ID
	method string
}

// sentCast is an open cast of this node.
type sentCast struct {
	to      castTarget
	reports int // dropped casts before it
}

// sendCast numbers a cast. It drops the cast if its target is silent and has no room, so that a node that hangs does not
// use up the calls of the sender. A later cast reports that.
func (m *Machine) sendCast(o *Outgoing) {
	request := &o.Call.Request
	to := castTarget{o.Call.Select.IDs[0], request.Method}
	t := &transfer{ref: o.Call.Ref, messages: messagesOf(request), cast: &sentCast{to, m.dropped[to]}}
	m.admit(t, weightOf(request), o.Call.Select.IDs)
	if t.omits && m.canReportDrop(to) {
		m.dropped[to] += t.messages
		m.add(Count{"dropped", "cast_node_silent", t.messages})
		m.add(Sent{Ref: t.ref})
		return
	}
	order := castOrder{number: t.ref, after: m.lastCasts[to.node], dropped: uint64(t.cast.reports)}
	if before := m.transfers[order.after]; before != nil && before.messages > 1 {
		order.afterCount = uint64(before.messages)
	}
	delete(m.dropped, to)
	m.transfers[t.ref], m.lastCasts[to.node] = t, t.ref
	m.add(Call{Ref: t.ref, Meta: encodeCast(order)})
}

func (m *Machine) canReportDrop(to castTarget) bool {
	member := m.host.Roster().Get(to.node)
	return member != nil && member.Entry.HasBatches() && (m.dropped[to] > 0 || len(m.dropped) < droppedMax)
}

func (m *Machine) castEnded(t *transfer, result *protocol.CallVerdict) {
	to := t.cast.to
	if m.lastCasts[to.node] == t.ref {
		delete(m.lastCasts, to.node)
	}
	if t.cast.reports > 0 && !hasResponded(result) { // the next cast must report them
		m.dropped[to] += t.cast.reports
	}
}

// earlyCast is a received cast that may have to wait for an earlier one.
type earlyCast struct {
	castOrder

	call *protocol.Dispatch
	from *sender
}

// orderCast executes a cast when it has its turn. It returns false for other requests.
func (m *Machine) orderCast(d *protocol.Dispatch) bool {
	order := decodeCast(&d.Request)
	// A cast that only claims its sender, and that is not allowed, must not use up the numbers of the named node.
	if order.number == 0 || !d.Direct && !m.host.Allows(d.From.Name, false, d.Request.Method) {
		return false
	}
	from, address := m.senderOf(d.From.ID), MethodAddress(d.Request.Method)
	m.reportLost(from.id, address, order.dropped)
	if order.number <= from.lastCast {
		messages := messagesOf(&d.Request)
		m.reportLost(from.id, address, uint64(messages))
		m.add(Refuse{d.ID, notExecuted(protocol.Rejected, "the cast arrived after a later one"), messages})
		return true
	}
	c := &earlyCast{order, new(*d), from}
	i, _ := slices.BinarySearchFunc(from.earlyCasts, c.number, func(e *earlyCast, n uint64) int {
		return cmp.Compare(e.number, n)
	})
	from.earlyCasts, m.held[d.ID] = slices.Insert(from.earlyCasts, i, c), c
	if c.after <= from.lastCast {
		m.executeCasts(from, c.number)
	}
	return true
}

// cancel executes a cast that cannot wait any longer for the previous one.
func (c *earlyCast) cancel(m *Machine) {
	m.reportLost(c.from.id, MethodAddress(c.call.Request.Method), min(max(c.afterCount, 1), batch.MaxCount))
	m.executeCasts(c.from, c.number)
}

// executeCasts executes the casts up to a number, and those that have waited for them.
func (m *Machine) executeCasts(from *sender, upTo uint64) {
	n := 0
	for _, c := range from.earlyCasts {
		if c.number > upTo && c.after > from.lastCast {
			break
		}
		n++
		from.lastCast = c.number
		delete(m.held, c.call.ID)
		m.add(Execute{c.call})
	}
	from.earlyCasts = slices.Delete(from.earlyCasts, 0, n)
}
