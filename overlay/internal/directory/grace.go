package directory

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// When a partition ends, each side receives the old reports of the other side that its members are down. A member
// refutes such a report with its next incarnation, but other nodes can have the report first. So a report that may be
// old changes the status of a living member only after a grace period. The record is merged and passed on as always.
//
// The report of a new failure is a broadcast of a member that was here all along, about a member that does not
// respond. It takes effect at once, and ends a grace period. So does this node's own evidence.

const (
	// graceFor is the time for a report to reach its member, and for the reply to come back. If it is too long, a node
	// that has missed the broadcast about a failure calls the failed member for longer.
	graceFor = 3 * time.Second
	// replayFor is the time after the return of a member in which its earlier broadcasts can still arrive.
	replayFor = 10 * time.Second
)

// isInGrace reports whether a member keeps its status although it was declared down.
func (r *record) isInGrace() bool { return r.isLiving() && r.down >= r.entry.Incarnation }

// noteReport begins or ends a grace period if a received record reports a living member as down. Call it before apply.
// origin is the node that has broadcast the record, or zero if it came with an exchange.
func (d *Directory) noteReport(now time.Time, rec *protocol.Record, origin peer.ID) {
	if rec.Entry == nil || rec.Down < rec.Entry.Incarnation || d.unpublished {
		return
	}
	r, known := d.records.Get(rec.Entry.ID)
	switch {
	case !known || r == d.self || !r.isLiving() || rec.Down < r.entry.Incarnation:
	case !d.mayBeOld(now, r, origin):
		d.endGrace(now, r)
	case !r.isInGrace():
		d.graces.Put(r.id(), now)
		d.graceAt = deadline.Earliest(d.graceAt, now.Add(graceFor))
	}
}

// mayBeOld reports whether a report that a member is down can be from the other side of a partition.
func (d *Directory) mayBeOld(now time.Time, r *record, origin peer.ID) bool {
	if origin.IsZero() {
		return true
	}
	if l := d.linkTo(r.id()); l != nil && (l.unanswered.IsZero() || now.Sub(l.unanswered) < d.cfg.PingEvery) {
		return true
	}
	author, known := d.records.Get(origin)
	return known && (author.status == protocol.StatusDown || now.Sub(author.returned) < replayFor)
}

// endGrace lets a report take effect, unless its member has refuted it.
func (d *Directory) endGrace(now time.Time, r *record) {
	d.graces.Delete(r.id())
	if r.isInGrace() {
		d.updateStatus(now, r)
	}
}

// graceDue ends the grace periods that have passed.
func (d *Directory) graceDue(now time.Time) {
	if !deadline.Due(now, d.graceAt) {
		return
	}
	d.graceAt = time.Time{}
	lasts := d.Level().Grace(graceFor)
	for _, id := range d.graces.Keys() {
		began, _ := d.graces.Get(id)
		if end := began.Add(lasts); now.Before(end) {
			d.graceAt = deadline.Earliest(d.graceAt, end)
		} else if r, known := d.records.Get(id); known {
			d.endGrace(now, r)
		}
	}
}
