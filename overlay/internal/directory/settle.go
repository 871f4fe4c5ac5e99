package directory

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A member that was declared down by mistake returns with its next incarnation, and applications see it go down and come back. A hostile member
// could cause that many times per second. So if a process has returned often, statements of other nodes that it is down again have no effect
// for a time after each return. Nodes that do not agree compare their records again and again, so a statement that is true only
// has to wait. The failure detection of this node does not wait.

const (
	// oftenMin is the number of returns from which a process settles after each one. Correct nodes reach it only if partitions are frequent.
	oftenMin = 16
	// settleFor is the time for which other nodes ignore the statements. The process itself ignores them for a shorter time: if another node does
	// not know about the last return yet, it can accept a statement, and only the next return repairs that.
	settleFor     = 10 * time.Second
	settleSelfFor = 2 * time.Second
)

// WhySettling is the reason for which a statement is ignored. It is a label of a metric.
const WhySettling = "down_again_too_soon"

func isOften(started, incarnation uint64) bool { return incarnation-started >= oftenMin }

// isSettling reports whether a member has returned within the given time, as so often.
func (r *record) isSettling(now time.Time, within time.Duration) bool {
	return isOften(r.entry.Started, r.entry.Incarnation) && !r.returned.IsZero() && now.Sub(r.returned) < within
}

// settle returns a received record, without the statement that the member is down if that has no effect now. r is the known record, or nil.
// returns is set if the received entry shows that the member has returned.
func (r *record) settle(now time.Time, rec *protocol.Record, returns bool) *protocol.Record {
	hasReturned := returns && isOften(rec.Entry.Started, rec.Entry.Incarnation)
	if !hasReturned && (r == nil || rec.Down < r.entry.Incarnation || !r.isSettling(now, settleFor)) {
		return rec
	}
	without := *rec
	without.Down, without.DownProof = 0, ""
	return &without
}

// isTooSoon reports whether a tombstone has no effect now, because the process has returned a short time ago, or may be returning after an
// earlier tombstone.
func (d *Directory) isTooSoon(now time.Time, t *protocol.Tombstone) bool {
	if t.ID == d.self.id() {
		return d.self.isSettling(now, settleSelfFor)
	}
	if r, ok := d.records.Get(t.ID); ok {
		return r.isLiving() && r.isSettling(now, settleFor)
	}
	earlier, ok := d.tombstones.Get(t.ID)
	return ok && isOften(t.Started, t.Incarnation) && now.Sub(earlier.since) < settleFor
}
