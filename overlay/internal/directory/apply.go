package directory

import (
	"slices"
	"sort"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Delivered merges the records of a received broadcast. Data of third nodes never counts as a
// sign that a member is alive.
func (d *Directory) Delivered(now time.Time, origin peer.ID, body protocol.DirectoryBody, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	for i := range body.Records {
		d.noteReport(now, &body.Records[i], origin)
		d.apply(now, &body.Records[i], origin, out)
		if d.stopped {
			return
		}
	}
	d.Check()
}

// apply merges one received record. It reports whether the record changed anything, and
// returns the tombstone if the record is older than that.
func (d *Directory) apply(now time.Time, rec *protocol.Record, from peer.ID, out *protocol.Out) (changed bool, newer *tombstone) {
	if rec.Tombstone != nil {
		changed = d.applyTombstone(now, rec, from, out)
	}
	if rec.Entry == nil || d.stopped {
		return changed, nil
	}
	if why := invalid(rec); why != "" {
		d.ignore(why, from, out)
		return changed, nil
	}
	for i := range rec.Opinions {
		// The next opinion of this node must have a higher counter than all that others know.
		if o := &rec.Opinions[i]; o.Author == d.self.id() {
			d.counter = max(d.counter, o.Counter)
		}
	}
	id := rec.Entry.ID
	if id == d.self.id() {
		return d.applyToSelf(now, rec, from, out) || changed, nil
	}
	d.deleteInvented(now, rec)
	r, known := d.records.Get(id)
	t, returns := d.tombstones.Get(id)
	if returns && rec.Entry.Incarnation <= t.Incarnation {
		return changed, &t
	}
	if known {
		returns = rec.Entry.Incarnation > r.entry.Incarnation
	}
	rec = r.settle(now, rec, returns)
	switch {
	case known && r.equals(rec):
		return changed, nil
	case !d.sameProcess(id, rec.Entry.Name, rec.Entry.Started):
		d.ignore("node_identity_changed", from, out)
		return changed, nil
	case !known && d.records.Len() >= d.cfg.EntriesMax && !d.makeRoom(now):
		d.ignore("member_list_full", from, out)
		return changed, nil
	case !d.hasRoom(now, r, rec):
		d.ignore("member_list_too_large", from, out)
		return changed, nil
	case !known:
		r = &record{bucket: bucketOf(id)}
	}
	before, accused, wasLiving := r.entry, r.isAccused(), r.isLiving()
	if !r.merge(now, rec) {
		return changed, nil
	}
	if returns {
		r.returned = now
	}
	switch {
	case !known:
		d.add(now, r)
	case r.entry != before:
		if accused && r.entry.Incarnation == before.Incarnation {
			r.countReply(now)
			d.noteRefutation(now, id)
		}
		d.checkAddrs(r, before.Addrs)
	}
	d.changed(now, r)
	d.review(now, r, out)
	if !known {
		d.backdate(r, rec.EndedFor)
		d.doubt(now, r)
	} else if wasLiving && r.status == protocol.StatusLeft && rec.EndedFor > 0 {
		d.backdate(r, rec.EndedFor) // the news can be late
	}
	d.vouch(now, r, out)
	return true, nil
}

// add adds the record of a member that is new, or has returned after a tombstone.
func (d *Directory) add(now time.Time, r *record) {
	if d.tombstones.Has(r.id()) {
		r.readmitted = now
	}
	if r.down < r.entry.Incarnation && !r.entry.Left {
		d.noteNew(now)
	}
	d.records.Put(r.id(), r)
	d.addClaim(now, r.entry.Name, claim{r.entry.Started, r.id()})
}

// backdate is called with the first news of a record's status. If the member has ended, it stores how long ago, so that
// a new node does not call members that crashed long before its start. A record without a valid time counts as old.
func (d *Directory) backdate(r *record, endedFor time.Duration) {
	switch {
	case r.isLiving():
	case endedFor > 0:
		r.earlier = min(endedFor, d.cfg.TombstoneFor)
	default:
		r.earlier = protocol.RecentlyDown
	}
}

// checkAddrs forgets that a member could not be reached if it has other addresses now.
func (d *Directory) checkAddrs(r *record, before []string) {
	if !slices.Equal(r.entry.Addrs, before) && r.misses > 0 {
		r.misses = 0
		d.setUnreached(r.id(), false)
	}
}

// changed updates everything that is derived from a record. It must be called after each
// change of a record.
func (d *Directory) changed(now time.Time, r *record) {
	bytes := r.memory()
	d.bytes += bytes - r.bytes
	r.bytes = bytes
	sum := uint64(0)
	if !r.removed && (r != d.self || !d.unpublished) {
		sum = r.computeHash()
	}
	d.digest += sum - r.hash
	d.buckets[r.bucket] += sum - r.hash
	r.hash = sum
	d.outdate(r)
	if r.isLiving() && r != d.self {
		d.reviewSeconds(r)
	}
	d.rosterChanged()
	if !r.unreported {
		r.unreported = true
		d.unreported = append(d.unreported, r)
	}
	d.notifyAt = deadline.Earliest(d.notifyAt, now.Add(d.notifyAfter(r)))
}

// updateStatus derives the status of a member from its record.
func (d *Directory) updateStatus(now time.Time, r *record) {
	status, why := protocol.StatusAlive, ""
	switch e := d.weigh(now, r); {
	case r.entry.Left:
		status = protocol.StatusLeft
	case r == d.self:
	case r.down >= r.entry.Incarnation && d.graces.Has(r.id()):
		return
	case r.down >= r.entry.Incarnation:
		status, why = protocol.StatusDown, "reported down by other members"
		if r.downProof != "" {
			why = "reported down by " + d.nameOf(r.downProof.Author())
		}
		if r.status == protocol.StatusSuspect || r.status == protocol.StatusDown {
			why = r.why
		}
	case e.suspects():
		status, why = protocol.StatusSuspect, d.accusers(r)
	}
	if status == r.status && why == r.why {
		return
	}
	if status != r.status {
		was := r.isLiving()
		if status == protocol.StatusAlive || r.status == protocol.StatusAlive && !r.waits && now.Sub(r.introduced) >= doubtFor {
			r.introduced = time.Time{} // it exists
		}
		d.downs.remove(r)
		r.status, r.since, r.earlier = status, now, 0
		switch is := r.isLiving(); {
		case was && !is:
			d.living--
			d.inquiries.Delete(r.id())
			d.setUnreached(r.id(), false)
		case !was && is:
			d.living++
		}
		if r.introduced.IsZero() || !r.isLiving() {
			d.endWait(r)
		}
		if status == protocol.StatusDown {
			d.wentDown(now, r, was)
		}
	}
	r.why = why
	d.changed(now, r)
}

// wentDown is called when the status of a member has become down. It starts a sweep if many members went down within a short
// time. The members that could notice the death of others may be among them.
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
