package direct

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A second copy often needs a new connection, and a handshake costs as much as twenty messages. During an overload most
// copies are in vain, so these connections have a budget. At other times silence means a failure, and no call waits.

// StartCopy is Start for a request that is late on another path.
func (q *Requests) StartCopy(now time.Time, r *Request, out *protocol.Out) {
	if (r.Detour.IsZero() && q.hasConnection(r.To.Entry.ID)) || q.spend(now) {
		q.Start(now, r, out)
		return
	}
	q.set(now, r, pausing)
	r.timer.Owner = r
	q.timers.Set(&r.timer, q.budget.RefillAt())
}

// MayCopyTo reports whether a node that is late may get another message, and pays for the connection.
func (q *Requests) MayCopyTo(now time.Time, id peer.ID) bool {
	return q.hasConnection(id) || q.spend(now)
}

// hasConnection reports whether a connection to a node is open, or another request is opening it.
func (q *Requests) hasConnection(id peer.ID) bool {
	_, isLinked := q.links.To(id)
	return isLinked || q.waitsFor[id].requests > 0
}

func (q *Requests) spend(now time.Time) bool {
	return !q.links.Level.SavesHandshakes() || q.budget.Spend(now)
}

// overdue handles a request without a confirmation in time. Each further path needs a connection, here or at a helper.
func (q *Requests) overdue(now time.Time, r *Request, out *protocol.Out) {
	if until := q.awaitedUntil(now, r); now.Before(until) {
		q.timers.Set(&r.timer, until)
		return
	}
	if !q.spend(now) {
		q.timers.Set(&r.timer, q.budget.RefillAt())
		return
	}
	r.Failure = "the node did not acknowledge the request"
	q.try(now, r, out)
}
