package directory

import (
	"slices"
	"sort"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Nodes do not send the status of a member. Each derives it from the member's record, so equal records give equal
// statuses. This file does that, and keeps the counts that depend on the status.

// updateStatus derives the status of a member from its record. The first of left, down, suspect and alive that applies
// counts.
func (d *Directory) updateStatus(now time.Time, r *record) {
	status, why := protocol.StatusAlive, ""
	isDeclaredDown := r.down >= r.entry.Incarnation
	switch evidence := d.weigh(now, r); {
	case r.entry.Left:
		status = protocol.StatusLeft
	case r == d.self: // it refutes each accusation
	case isDeclaredDown && d.graces.Has(r.id()):
		return // the report may be from the other side of a partition, so the member gets time to refute it
	case isDeclaredDown:
		status, why = protocol.StatusDown, d.whyDown(r)
	case evidence.suspects():
		status, why = protocol.StatusSuspect, d.accusers(r)
	}
	if status == r.status && why == r.why {
		return
	}
	if status != r.status {
		d.setStatus(now, r, status)
	}
	r.why = why
	d.changed(now, r)
}

// whyDown returns the reason for people. That of a preceding suspicion is the best one, because it names all accusers.
func (d *Directory) whyDown(r *record) string {
	switch {
	case r.status == protocol.StatusSuspect || r.status == protocol.StatusDown:
		return r.why
	case r.downProof != "":
		return "reported down by " + d.nameOf(r.downProof.Author())
	default:
		return "reported down by other members"
	}
}

// setStatus gives a member another status.
func (d *Directory) setStatus(now time.Time, r *record, status protocol.Status) {
	wasLiving := r.isLiving()
	// A hostile node can invent members (newcomer.go). A member is real if it becomes alive again, or if it has stayed
	// alive long enough for others to probe it.
	hasLasted := r.status == protocol.StatusAlive && !r.waits && now.Sub(r.introduced) >= doubtFor
	r.wasCalled = r.wasCalled || (r.status == protocol.StatusAlive && !r.waits && now.After(r.introduced))
	if status == protocol.StatusAlive || hasLasted {
		r.introduced = time.Time{}
	}
	d.downs.remove(r)
	r.status, r.since, r.earlier = status, now, 0
	switch isLiving := r.isLiving(); {
	case wasLiving && !isLiving:
		d.living--
		d.inquiries.Delete(r.id())
		d.setUnreached(r.id(), false)
	case !wasLiving && isLiving:
		d.living++
	}
	if r.introduced.IsZero() || !r.isLiving() {
		d.endWait(r) // it needs no more test of whether it exists
	}
	if status == protocol.StatusDown {
		d.wentDown(now, r, wasLiving)
	}
}

// wentDown is called when the status of a member has become down.
//
// Only its peers watch a member. If many members fail at once, all peers of one can be among them, and its failure
// would go unnoticed. So wentDown then starts a sweep, which probes random members more often.
func (d *Directory) wentDown(now time.Time, r *record, wasLiving bool) {
	d.downs = append(d.downs, r)
	r.wasDownIn = r.entry.Incarnation
	if r.isDoubtful() {
		d.purgeAt = deadline.Earliest(d.purgeAt, now.Add(d.forgetAfter()))
	}
	if !wasLiving {
		return // it was down before this node knew it
	}
	d.lastDown = now
	members := d.living + d.downs.within(now, d.cfg.RecentFor)
	if !d.sweeping && d.downs.within(now, d.cfg.SweepWindow) > members*d.cfg.SweepShare/100 {
		d.sweep(now)
	}
}

// members returns the number of members that are alive or suspect, or went down a short time
// ago. The latter may be on the other side of a partition. The earlier process of a node that
// was restarted is not, so it does not count. The callers compare the result with small
// numbers, so the search ends early, also after the failure of many members.
func (d *Directory) members(now time.Time) int {
	n, enough := d.living, max(d.cfg.Committee, fewMembers)+1
	for i := len(d.downs) - 1; i >= 0 && n < enough && now.Sub(d.downs[i].since) < d.cfg.RecentFor; i-- {
		if r := d.downs[i]; !d.isSuperseded(r) && r.statusAge(now) < d.cfg.RecentFor {
			n++
		}
	}
	return n
}

// downList has the members that are down, in the order in which they went down.
type downList []*record

// within returns the number of members that are down for less than the given time.
func (l downList) within(now time.Time, d time.Duration) int {
	return len(l) - sort.Search(len(l), func(i int) bool { return now.Sub(l[i].since) < d })
}

// remove must be called before the status of a record changes, and when the record is deleted.
func (l *downList) remove(r *record) {
	if r.status == protocol.StatusDown {
		i := sort.Search(len(*l), func(i int) bool { return !(*l)[i].since.Before(r.since) })
		i += slices.Index((*l)[i:], r)
		*l = slices.Delete(*l, i, i+1)
	}
}
