package echo

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// updates are what a relay reports: results, receipts, and reports about peers that do not respond.
type updates struct {
	results  []protocol.NodeResult
	receipts []protocol.Receipt
	reports  []protocol.PeerReport
	bytes    int // of the replies
	reasons  int // bytes of the reasons and names in the results

	hasWaited bool // another relay has held back one of the results
}

// memory returns the approximate memory of the updates, in bytes.
func (u *updates) memory() int {
	return u.bytes + u.reasons + 192*len(u.results) + 40*len(u.receipts) + 56*len(u.reports)
}

func (u *updates) empty() bool { return len(u.results)+len(u.receipts)+len(u.reports) == 0 }

func (u *updates) addResult(r protocol.NodeResult) {
	u.results = append(u.results, r)
	u.bytes += len(r.Result.Payload)
	u.reasons += len(r.Result.Reason) + len(r.Name)
}

func (u *updates) add(more updates) {
	u.results = append(u.results, more.results...)
	u.receipts = append(u.receipts, more.receipts...)
	u.reports = append(u.reports, more.reports...)
	u.bytes += more.bytes
	u.reasons += more.reasons
}

// keep adds updates that were sent. It keeps only RelayBytes of replies, because an orphan repeats them all at once.
func (u *updates) keep(more updates) {
	first := len(u.results)
	left := RelayBytes - u.bytes
	u.add(more)
	u.bytes -= dropReplies(u.results[first:], left)
}

// dropReplies removes the replies that do not fit into some bytes, and returns their size.
func dropReplies(results []protocol.NodeResult, left int) (dropped int) {
	for i := range results {
		if size := len(results[i].Result.Payload); size <= left {
			left -= size
		} else {
			results[i].Result.Payload = nil
			dropped += size
		}
	}
	return dropped
}

// flush sends a PART.
func (r *Relay) flush(now time.Time, out *protocol.Out) {
	r.interval = AliveMin
	r.flushAt = time.Time{}
	r.aliveAt = now.Add(r.waits.Delay(r.interval))
	r.report(false, out)
}

// report sends the updates to the parent, or to the caller if this node is an orphan. It uses several messages if one
// would be too large.
func (r *Relay) report(final bool, out *protocol.Out) {
	r.receiptAt, r.spread = time.Time{}, r.Spread()
	if r.resend {
		r.resend = false
		r.sent.add(r.unsent)
		r.unsent, r.sent = r.sent, updates{}
	}
	rest := r.unsent
	if final {
		rest.receipts = withoutResult(rest.receipts, rest.results, r.sent.results)
	}
	for more := true; more; {
		m := protocol.Echo{ID: r.id, Round: r.round, Spread: r.spread}
		m.Results, rest.results = splitResults(rest.results)
		m.Receipts, rest.receipts = split(rest.receipts)
		m.PeerReports, rest.reports = split(rest.reports)
		more = !rest.empty()
		m.Final = final && !more
		if r.orphan {
			out.Add(protocol.SendTo{Owner: protocol.OwnerCalls, Peer: r.caller, Msg: protocol.OrphanResults{Echo: m}})
		} else {
			out.Add(protocol.Send{Link: r.parent.ID, Msg: m})
		}
	}
	if r.closed = final; !final {
		r.sent.keep(r.unsent)
		r.unsent = updates{}
		return
	}
	r.unsent, r.sent = updates{}, updates{}
}

// split returns the part of a list that fits into a message, and the rest.
func split[T any](list []T) (now, later []T) {
	n := min(len(list), protocol.MaxResults)
	return list[:n:n], list[n:]
}

// splitResults does the same by number and size. Each result needs up to 128 bytes in addition to its texts.
func splitResults(list []protocol.NodeResult) (now, later []protocol.NodeResult) {
	bytes := 0
	for i := range list {
		bytes += len(list[i].Result.Payload) + len(list[i].Result.Reason) + len(list[i].Name) + 128
		if i > 0 && (i == protocol.MaxResults || bytes > protocol.MaxFrame/2) {
			return list[:i:i], list[i:]
		}
	}
	return list, nil
}

// withoutResult returns the receipts of nodes without a result. The caller does not need the others in a last report.
func withoutResult(receipts []protocol.Receipt, reported ...[]protocol.NodeResult) []protocol.Receipt {
	if len(receipts) == 0 {
		return nil
	}
	finished := map[peer.ID]bool{}
	for _, list := range reported {
		for i := range list {
			finished[list[i].Node] = true
		}
	}
	var rest []protocol.Receipt
	for _, r := range receipts {
		if !finished[r.Node] {
			rest = append(rest, r)
		}
	}
	return rest
}
