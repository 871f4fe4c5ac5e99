package direct

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A second copy often needs a new connection, and a handshake costs as much as twenty messages. If nodes are only late,
// a hundred of these would stall the caller. So they have a budget, which quick responses fill up. Without an overload,
// a copy waits for it only as long as the call can afford, because dead nodes never respond.

// StartCopy is Start for a request that is late on another path.
func (q *Requests) StartCopy(now time.Time, r *Request, out *protocol.Out) {
	r.overdraftAt = now.Add(r.Call.Deadline.Sub(now)/4 - startTrips*q.links.BaseRTT())
	q.Start(now, r, out)
}

// pay reports whether a request may begin. Otherwise it plans the next attempt.
func (q *Requests) pay(now time.Time, r *Request) bool {
	if r.overdraftAt.IsZero() || (r.Detour.IsZero() && q.hasConnection(r.To.Entry.ID)) || q.budget.Spend(now) {
		return true
	}
	next := q.budget.RefillAt()
	if !q.links.Level.SavesHandshakes() {
		next = deadline.Earliest(next, r.overdraftAt)
	}
	if !now.Before(next) {
		return true
	}
	q.wakeAt = deadline.Earliest(q.wakeAt, next)
	return false
}

// Responded is called when the target of a request has answered it, or has refused the connection.
func (q *Requests) Responded(now time.Time, r *Request) {
	isQuick := now.Sub(r.sentAt) < echo.Silence+startTrips*q.links.BaseRTT()
	if isQuick && r.state == sent && !r.overdraftAt.IsZero() {
		q.budget.Earn()
		q.wakeAt = now
	}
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
