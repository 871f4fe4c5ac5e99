package echo

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The rounds of a call.
const (
	OneHop    = uint8(0) // the caller sends the call to each target, and no node forwards it
	Forwarded = uint8(1) // each node forwards the call over all its links: a flood
	Tree      = uint8(2) // each node skips the links that the caller's last flood did not need
	Repair    = uint8(3) // a flood after round Tree
)

// IsFlood reports whether a round uses all links.
func IsFlood(round uint8) bool { return round != OneHop && round != Tree }

// BuildsTree reports whether later calls can follow the paths of a call. Those of a large one depend on its payload.
func BuildsTree(m *protocol.Call) bool { return IsFlood(m.Round) && m.Size <= InlineRequest }

const (
	// InlineRequest is the largest request, in bytes, that a forwarded CALL contains. The receiver fetches a larger one.
	InlineRequest = 4 << 10
	// InlineOneHop is the largest request, and the largest reply, of round OneHop.
	InlineOneHop = 64 << 10

	// AliveMin and aliveMax are the times between two messages of a node that has no news. The time doubles each time.
	// The longest one and UsualSilence decide how long a relay that hangs can delay other results: less than 0.3 s.
	AliveMin = 25 * time.Millisecond
	aliveMax = 8 * AliveMin
	// Silence is when a branch counts as silent in round OneHop, in addition to the round trip. It is longer than
	// ReceiptAfter, or each slow handler would make the caller repeat the call.
	Silence = 50 * time.Millisecond
	// HopMin is the least time that a message is assumed to need for one hop.
	HopMin = 2 * time.Millisecond
	// reportsMax is how often a branch is reported as silent.
	reportsMax = 4
)

// Branches are the links on which a node has sent a call in one round. The zero value has none.
type Branches struct {
	round    uint8
	waits    links.Waits
	list     []branch
	silentAt time.Time // a branch may have become silent by then
}

type branch struct {
	links.Link
	state     state
	spread    bool          // the child has reported that the call has reached all nodes behind it
	silent    bool          // reported as silent, and nothing received since
	isAwaited bool          // in round OneHop: the child owes a STATUS_ANSWER
	reports   int           // how often it was reported as silent
	heard     time.Time     // last message
	interval  time.Duration // the time in which the next message is expected
}

type state uint8

const (
	called   state = iota // CALL was sent, nothing received
	child                 // the node has accepted the call and will send ECHO
	resolved              // nothing more is expected
)

// Send sends a call over links and returns them as branches. m is the call as of now. Where the round trip leaves no time
// for a handler, nothing is sent.
func Send(now time.Time, m protocol.Call, to []links.Link, waits links.Waits, out *protocol.Out) Branches {
	if m.Round > OneHop && int(m.Size) > InlineRequest {
		m.Request.Payload = nil
	}
	b := Branches{round: m.Round, waits: waits, list: make([]branch, 0, len(to))}
	remaining := m.Remaining
	// With a round trip in full milliseconds, most links share one message, which is large.
	type timed struct {
		left time.Duration
		msg  protocol.Message
	}
	messages := make([]timed, 0, 4)
	for _, l := range to {
		// One late Pong must not leave the calls of the next seconds without time.
		reserve := max(2*l.BaseRTT(), min(2*l.RTT(), remaining/8))
		left := remaining - (reserve + time.Millisecond - 1).Truncate(time.Millisecond) - 2*Flush
		if left <= 0 {
			continue
		}
		i := slices.IndexFunc(messages, func(t timed) bool { return t.left == left })
		if i < 0 {
			m.Remaining = left
			i, messages = len(messages), append(messages, timed{left, m})
		}
		b.list = append(b.list, branch{Link: l, heard: now, interval: AliveMin})
		out.Add(protocol.Send{Link: l.ID, Msg: messages[i].msg})
	}
	b.silentAt = now.Add(b.patience(AliveMin, 0))
	return b
}

// Round returns the round in which the call was sent.
func (b *Branches) Round() uint8 { return b.round }

// Len returns the number of branches.
func (b *Branches) Len() int { return len(b.list) }

// Resolved reports whether nothing more is expected from any branch.
func (b *Branches) Resolved() bool {
	return !slices.ContainsFunc(b.list, func(s branch) bool { return s.state != resolved })
}

// Spread reports whether the call has reached all nodes behind the branches that it can reach.
func (b *Branches) Spread() bool {
	return !slices.ContainsFunc(b.list, func(s branch) bool { return s.state != resolved && !s.spread })
}

// find returns the branch of a link, or nil if there is none or the message belongs to another round.
func (b *Branches) find(on protocol.LinkID, round uint8) *branch {
	i := slices.IndexFunc(b.list, func(s branch) bool { return s.ID == on })
	if i < 0 || round != b.round {
		return nil
	}
	return &b.list[i]
}

// CallAccepted handles CALL_ACCEPTED: the other node is a child of this one. It returns false if that was known.
func (b *Branches) CallAccepted(now time.Time, on protocol.LinkID, round uint8) bool {
	s := b.find(on, round)
	if s == nil || s.state != called {
		return false
	}
	s.state = child
	s.spread = round == OneHop
	b.hear(now, s)
	return true
}

// CallDuplicate handles CALL_DUPLICATE, or a CALL that crosses ours: the other node has the call from another node. It returns false if
// this was not expected on the link. A CALL then needs a reply.
func (b *Branches) CallDuplicate(on protocol.LinkID, round uint8) bool {
	s := b.find(on, round)
	if s == nil || s.state != called {
		return false
	}
	s.state = resolved
	return true
}

// Echo handles ECHO and PART. It returns true if this was the first message of a child, and so implies CALL_ACCEPTED.
func (b *Branches) Echo(now time.Time, on protocol.LinkID, m *protocol.Echo) (first bool) {
	s := b.find(on, m.Round)
	if s == nil {
		return false
	}
	b.hear(now, s)
	if len(m.Results)+len(m.Receipts)+len(m.PeerReports) == 0 {
		s.interval = min(2*s.interval, aliveMax)
	} else {
		s.interval = AliveMin
	}
	first = s.state == called
	if first {
		s.state = child
	}
	if m.Final {
		s.state = resolved
	}
	s.spread = s.spread || m.Spread
	return first
}

// Down handles the end of a link. If a branch was lost, it returns a report about it.
func (b *Branches) Down(now time.Time, id protocol.LinkID, witness peer.ID) (report protocol.PeerReport, lost bool) {
	s := b.find(id, b.round)
	if s == nil || s.state == resolved {
		return report, false
	}
	report = s.report(now, witness, protocol.ReportReset)
	s.state = resolved
	return report, true
}

// Deadline returns when Silent should be called next, or zero.
func (b *Branches) Deadline() time.Time { return b.silentAt }

// Silent returns a report for each branch that has become silent.
func (b *Branches) Silent(now time.Time, witness peer.ID) []protocol.PeerReport {
	if !deadline.Due(now, b.silentAt) {
		return nil
	}
	b.silentAt = time.Time{}
	var reports []protocol.PeerReport
	for i := range b.list {
		s := &b.list[i]
		onlyHandles := b.round == OneHop && s.state == child && !s.isAwaited
		if s.state == resolved || s.silent || onlyHandles {
			continue
		}
		// A response can wait behind other data, so a busy link counts as heard until its next LinkBusy is due.
		heard := deadline.Later(s.heard, s.BusyUntil().Add(protocol.BusyAfter-protocol.BusyFor))
		at := heard.Add(b.patience(s.interval, s.RTT()))
		if b.round == OneHop { // the request and the reply can be large, and a forwarded call would repeat both
			at = deadline.Later(at, s.BusyUntil())
		}
		if now.Before(at) {
			b.silentAt = deadline.Earliest(b.silentAt, at)
			continue
		}
		s.silent = true
		if s.reports++; s.reports <= reportsMax {
			reports = append(reports, s.report(now, witness, protocol.ReportSilent))
		}
	}
	return reports
}

// hear is called with each message of a branch.
func (b *Branches) hear(now time.Time, s *branch) {
	s.heard = now
	if s.silent || s.isAwaited {
		s.silent = false
		b.silentAt = deadline.Earliest(b.silentAt, now.Add(b.patience(AliveMin, 0)))
	}
}

// SetAwaited sets whether a child of round OneHop owes a response, although its handler may still run.
func (b *Branches) SetAwaited(now time.Time, node peer.ID, isAwaited bool) {
	i := slices.IndexFunc(b.list, func(s branch) bool { return s.Node == node && s.state == child })
	if i >= 0 && b.round == OneHop {
		b.list[i].isAwaited = isAwaited
		b.hear(now, &b.list[i])
	}
}

// IsSilent reports whether a response is overdue on the link to a node.
func (b *Branches) IsSilent(node peer.ID) bool {
	return slices.ContainsFunc(b.list, func(s branch) bool { return s.silent && s.state != resolved && s.Node == node })
}

// IsInDoubt reports whether the link to a node is silent, or has not carried a response yet.
func (b *Branches) IsInDoubt(node peer.ID) bool {
	isUnanswered := func(s branch) bool { return s.state == called && s.Node == node }
	return b.IsSilent(node) || slices.ContainsFunc(b.list, isUnanswered)
}

// UsualSilence returns how long a healthy node on a LAN may take for its first response. In round OneHop all targets
// reply at the same time, so the caller needs longer to read their replies the more there are.
func (b *Branches) UsualSilence() time.Duration {
	if b.round == OneHop {
		return Silence * time.Duration(8+len(b.list)) / 8
	}
	return 4 * AliveMin
}

// patience is how long a branch may be silent. A later response may be as late as the first one.
func (b *Branches) patience(interval, rtt time.Duration) time.Duration {
	if b.round == OneHop {
		return b.waits.Stretch(b.UsualSilence()) + rtt
	}
	return b.waits.Stretch(b.UsualSilence()+interval-AliveMin) + 4*max(rtt, HopMin)
}

// Pending returns a report for each branch that is not resolved.
func (b *Branches) Pending(now time.Time, witness peer.ID) []protocol.PeerReport {
	var reports []protocol.PeerReport
	for i := range b.list {
		if s := &b.list[i]; s.state != resolved {
			reports = append(reports, s.report(now, witness, protocol.ReportPending))
		}
	}
	return reports
}

// Cancel sends CANCEL on every branch that is not resolved.
func (b *Branches) Cancel(id protocol.CallID, out *protocol.Out) {
	for i := range b.list {
		if s := &b.list[i]; s.state != resolved {
			out.Add(protocol.Send{Link: s.ID, Msg: protocol.Cancel{ID: id}})
		}
	}
}

func (s *branch) report(now time.Time, witness peer.ID, kind protocol.ReportKind) protocol.PeerReport {
	return protocol.PeerReport{Witness: witness, Node: s.Node, Kind: kind, Received: s.state == child, Ago: now.Sub(s.heard)}
}
