package directory

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// purgeEvery is the time between two searches for records and tombstones to delete.
const purgeEvery = time.Minute

// tombstone replaces the record of a member that was down for a long time.
type tombstone struct {
	*protocol.Tombstone // never changed, so the lists for new nodes share it

	since time.Time // when it replaced the record, on the first node
}

// exportAt returns the record that carries a tombstone and its age.
func (t tombstone) exportAt(now time.Time) protocol.Record {
	return protocol.Record{Tombstone: t.Tombstone, EndedFor: now.Sub(t.since)}
}

// tombstonesFor returns the tombstones for a peer that has no record. A forgotten member gets all. Any other peer is
// new, even if it has just received its list from another node, and gets the newest ones. Digests do not cover
// tombstones, so the difference causes no exchange.
func (d *Directory) tombstonesFor(l *link) []tombstone {
	all := d.tombstones.Values()
	if len(all) <= d.cfg.TombstonesSent || d.tombstones.Has(l.peer) {
		return all
	}
	slices.SortFunc(all, func(a, b tombstone) int { return b.since.Compare(a.since) })
	newest, older := all[:d.cfg.TombstonesSent], all[d.cfg.TombstonesSent:]
	// The peer must choose a later start than the last process with its name, see publishSelf.
	if claims := d.names[l.name]; len(claims) > 0 {
		if i := slices.IndexFunc(older, func(t tombstone) bool { return t.ID == claims[0].id }); i >= 0 {
			return append(newest, older[i])
		}
	}
	return newest
}

// applyTombstone merges a received tombstone, and reports whether it is new. The tombstone
// deletes records with the same or a lower incarnation. If the member is alive after all, it
// replies with its next incarnation.
func (d *Directory) applyTombstone(now time.Time, rec *protocol.Record, from peer.ID, out *protocol.Out) bool {
	t := *rec.Tombstone
	if t.ID.IsZero() || !validIncarnation(t.Started, t.Incarnation) || t.Incarnation > t.Started+endedMax {
		d.ignore("record_invalid_incarnation", from, out)
		return false
	}
	if have, ok := d.tombstones.Get(t.ID); ok && have.Incarnation >= t.Incarnation {
		return false
	}
	if !d.sameProcess(t.ID, t.Name, t.Started) {
		d.ignore("node_identity_changed", from, out)
		return false
	}
	if d.isTooSoon(now, &t) {
		d.ignore(WhySettling, from, out)
		return false
	}
	if t.ID == d.self.id() {
		if d.unpublished || d.leaving {
			return false
		}
		if d.self.readmitted.IsZero() || t.Incarnation >= d.self.entry.Incarnation {
			d.readmit(now, d.self)
		}
		if t.Incarnation < d.self.entry.Incarnation {
			return false
		}
		out.Add(protocol.PublishRecords{Records: []protocol.Record{{Tombstone: &t}}}) // all nodes must know that it is readmitted
		return d.returnAfter(now, t.Incarnation, t.Proof, out)
	}
	d.putTombstone(now, t, rec.EndedFor)
	if r, ok := d.records.Get(t.ID); ok && r.entry.Incarnation <= t.Incarnation {
		d.remove(now, r)
	} else if ok {
		d.readmit(now, r)
	}
	return true
}

// sameProcess reports whether the name and the start of a node agree with its record and
// tombstone. A process never changes them.
func (d *Directory) sameProcess(id peer.ID, name string, started uint64) bool {
	if r, ok := d.records.Get(id); ok && (r.entry.Name != name || r.entry.Started != started) {
		return false
	}
	t, ok := d.tombstones.Get(id)
	return !ok || t.Name == name && t.Started == started
}

// putTombstone adds a tombstone. It continues the age that it has on other nodes. Otherwise it would never expire in a
// cluster whose nodes are replaced more often than that.
func (d *Directory) putTombstone(now time.Time, t protocol.Tombstone, age time.Duration) {
	if d.tombstones.Len() >= d.cfg.TombstonesMax {
		var oldest peer.ID
		var since time.Time
		for id, t := range d.tombstones.All() {
			if oldest.IsZero() || t.since.Before(since) {
				oldest, since = id, t.since
			}
		}
		d.deleteTombstone(oldest)
	}
	d.tombstones.Put(t.ID, tombstone{&t, now.Add(-min(max(age, 0), d.cfg.TombstoneFor))})
	d.addClaim(now, t.Name, claim{t.Started, t.ID})
}

func (d *Directory) deleteTombstone(id peer.ID) {
	t, _ := d.tombstones.Get(id)
	d.tombstones.Delete(id)
	if !d.records.Has(id) {
		d.deleteClaim(t.Name, id)
	}
}

// deleteInvented is called with a received record. If the node is unknown, and its tombstone does not agree with the entry, the tombstone
// is deleted: any member can sign a tombstone, but only the node itself its entry.
//
// A hostile member can sign entries with different names, and each node keeps the name that it received first. After the member has ended, all nodes
// must have the same record. So a record with another name is deleted if the received one has ended, and this one has not or is older.
func (d *Directory) deleteInvented(now time.Time, rec *protocol.Record) {
	e := rec.Entry
	if r, ok := d.records.Get(e.ID); ok && (r.entry.Name != e.Name || r.entry.Started != e.Started) &&
		(e.Left || rec.Down >= e.Incarnation) && (r.isLiving() || replaces(e, r.entry)) {
		d.remove(now, r)
		d.deleteClaim(r.entry.Name, e.ID)
	}
	if t, ok := d.tombstones.Get(e.ID); ok && !d.records.Has(e.ID) && (t.Name != e.Name || t.Started != e.Started) {
		d.deleteTombstone(e.ID)
	}
}

// remove deletes a record that has a tombstone.
func (d *Directory) remove(now time.Time, r *record) {
	if r.isLiving() {
		d.living--
	}
	d.endWait(r)
	d.downs.remove(r)
	d.inquiries.Delete(r.id())
	d.graces.Delete(r.id())
	d.setUnreached(r.id(), false)
	d.unsent.Remove(r.id())
	d.records.Delete(r.id())
	r.removed = true
	d.changed(now, r)
}

// purge replaces the record of a member that is down or has left by a tombstone.
func (d *Directory) purge(now time.Time, r *record) {
	e := r.entry
	t := protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: r.down, Proof: r.downProof}
	if r.down < e.Incarnation || r.down > e.Started+endedMax {
		t = d.newTombstone(e, min(e.Incarnation, e.Started+endedMax))
	}
	d.putTombstone(now, t, 0)
	d.remove(now, r)
}

// newTombstone returns the statement of this node that a process is down up to an incarnation.
func (d *Directory) newTombstone(e *protocol.Entry, incarnation uint64) protocol.Tombstone {
	t := protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: incarnation}
	d.cfg.Sign(&t)
	return t
}

// purgeDue replaces old records by tombstones, and deletes old tombstones.
func (d *Directory) purgeDue(now time.Time) {
	if now.Before(d.purgeAt) {
		return
	}
	d.purgeAt = now.Add(purgeEvery)
	var due []*record
	for _, r := range d.records.All() {
		keep := d.cfg.PurgeAfter
		if r.isDoubtful() {
			keep = d.forgetAfter()
		} else if !d.unpublished { // before that, it may not know yet that it is in a minority
			keep -= r.earlier
		}
		switch {
		case r == d.self || r.isLiving():
		case now.Sub(r.since) >= keep:
			due = append(due, r)
		case r.isDoubtful():
			d.purgeAt = deadline.Earliest(d.purgeAt, r.since.Add(keep))
		}
	}
	for _, r := range d.withReplaced(d.expirable(due)) {
		d.purge(now, r)
	}
	for _, id := range d.tombstones.Keys() {
		if t, _ := d.tombstones.Get(id); now.Sub(t.since) >= d.cfg.TombstoneFor {
			d.deleteTombstone(id)
		}
	}
}

// hasRoom reports whether there is memory for a received record. r is the known one, or nil. If necessary, it purges members
// that are down or have left.
func (d *Directory) hasRoom(now time.Time, r *record, rec *protocol.Record) bool {
	more := memoryOf(rec.Entry, len(rec.Opinions))
	if r != nil {
		more -= r.bytes
	}
	for more > 0 && d.bytes+more > d.cfg.BytesMax {
		if !d.makeRoom(now) || r != nil && r.removed {
			return false
		}
	}
	return true
}

// makeRoom purges the member that has been down or left for the longest time, if possible one that may expire.
// It reports whether there was one.
func (d *Directory) makeRoom(now time.Time) bool {
	ended := slices.DeleteFunc(d.records.Values(), func(r *record) bool { return r == d.self || r.isLiving() })
	byAge := func(a, b *record) int { return cmp.Compare(a.statusAge(now), b.statusAge(now)) }
	// A hostile member can invent many records. Those do not affect the majority, so they go without a census.
	if i := slices.IndexFunc(ended, (*record).isDoubtful); i >= 0 {
		d.purge(now, ended[i])
		return true
	}
	// If only missing members can go, one does. Otherwise the list could never take a living member again.
	if expirable := d.expirable(slices.Clone(ended)); len(expirable) > 0 {
		ended = expirable
	}
	if len(ended) == 0 {
		return false
	}
	for _, r := range d.withReplaced([]*record{slices.MaxFunc(ended, byAge)}) {
		d.purge(now, r)
	}
	return true
}
