package directory

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Forget replaces the records of members that are down or have left by tombstones, and publishes these. A member that is alive
// after all returns with its next incarnation.
func (d *Directory) Forget(now time.Time, ids []peer.ID, out *protocol.Out) {
	if !d.enter(now, out) || d.leaving {
		return
	}
	var ended []*record
	for _, id := range ids {
		if r, ok := d.records.Get(id); ok && !r.isLiving() && !slices.Contains(ended, r) {
			ended = append(ended, r)
		}
	}
	var forgotten []protocol.Record
	for _, r := range d.withReplaced(ended) {
		d.purge(now, r)
		t, _ := d.tombstones.Get(r.id())
		forgotten = append(forgotten, protocol.Record{Tombstone: t.Tombstone})
	}
	for _, chunk := range d.chunks(forgotten) {
		out.Add(protocol.PublishRecords{Records: chunk})
	}
	d.Check()
}

// ForgetUnknown publishes tombstones for processes that this node has no record of. One that is running returns as a
// forgotten member does.
func (d *Directory) ForgetUnknown(now time.Time, processes []protocol.Tombstone, out *protocol.Out) {
	if len(processes) == 0 || !d.enter(now, out) || d.leaving {
		return
	}
	var forgotten []protocol.Record
	for _, p := range processes {
		if p.ID.IsZero() || d.isKnown(p.ID) || !validIncarnation(p.Started, p.Started) || len(p.Name) > protocol.MaxName {
			continue
		}
		t := d.newTombstone(&protocol.Entry{ID: p.ID, Name: p.Name, Started: p.Started}, p.Started)
		d.putTombstone(now, t, 0)
		forgotten = append(forgotten, protocol.Record{Tombstone: &t})
	}
	for _, chunk := range d.chunks(forgotten) {
		out.Add(protocol.PublishRecords{Records: chunk})
	}
	d.Check()
}

// readmit notes that a member is alive although it was forgotten. Some nodes may still compute their majority without it.
func (d *Directory) readmit(now time.Time, r *record) {
	r.readmitted = now
	d.changed(now, r)
}

// isMinority reports whether at least half of the members are missing.
func (d *Directory) isMinority() bool {
	counted := 0
	for _, r := range d.records.All() {
		if r.isLiving() && !r.waits && !r.entry.Provisional {
			counted++
		}
	}
	return len(d.Roster().Missing()) >= counted
}

// expirable removes the records that must not expire from a list. The smaller side of a partition keeps the missing
// members, because it would become a majority without them.
func (d *Directory) expirable(ended []*record) []*record {
	if len(ended) == 0 || !d.isMinority() {
		return ended
	}
	var missing peer.Set
	for _, m := range d.Roster().Missing() {
		missing.Add(m.Entry.ID)
	}
	return slices.DeleteFunc(ended, func(r *record) bool { return missing.Has(r.id()) })
}

// withReplaced adds the down members that would count as missing again without these records, which show that their
// addresses were reused.
func (d *Directory) withReplaced(ended []*record) []*record {
	if len(ended) == 0 {
		return nil
	}
	var goes peer.Set
	for _, r := range ended {
		goes.Add(r.id())
	}
	roster := d.Roster()
	holders := protocol.HoldersOf(roster)
	for _, m := range roster.Members {
		successor := holders.SuccessorOf(m)
		if successor == nil || m.Status != protocol.StatusDown || m.Superseded {
			continue
		}
		if goes.Has(successor.Entry.ID) && !goes.Has(m.Entry.ID) {
			r, _ := d.records.Get(m.Entry.ID)
			ended = append(ended, r)
		}
	}
	return ended
}
