package directory

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// syncWait is the time for which a new node that has a peer waits for the peer's records.
	// They can contain earlier processes of its name. The peer may be probing one of them.
	syncWait = 2 * time.Second
	// syncMax limits that time while further records arrive, so that a hostile peer cannot keep a node from joining.
	syncMax = time.Minute
	// nameWait is the time for which it then waits for probes of processes with its name.
	nameWait = 10 * time.Second
	// aheadMax is how far in the future the start of an earlier process can be because of a
	// wrong clock. Later values are ignored. Otherwise no valid value would be left for this node.
	aheadMax = 365 * 24 * time.Hour
)

// UpdateSelf changes what this node publishes about itself.
func (d *Directory) UpdateSelf(now time.Time, to protocol.UpdateSelf, out *protocol.Out) {
	if !d.enter(now, out) || d.leaving {
		return
	}
	e := *d.self.entry
	e.Zone, e.Tags, e.Handlers, e.Groups = to.Zone, to.Tags, to.Handlers, to.Groups
	e.Streams, e.Draining, e.Provisional, e.Recalls = to.Streams, to.Draining, to.Provisional, to.Recalls
	e.Addresses = to.Addresses
	e.Condition = to.Condition
	if e.Equal(d.self.entry) {
		return
	}
	e.Version++
	d.setSelf(now, &e)
}

// Readdress changes the addresses that this node publishes.
func (d *Directory) Readdress(now time.Time, addrs []string, out *protocol.Out) {
	if !d.enter(now, out) || d.leaving || slices.Equal(addrs, d.self.entry.Addrs) {
		return
	}
	e := *d.self.entry
	e.Addrs = addrs
	e.Version++
	d.setSelf(now, &e)
}

// Leave publishes at once that this node has left. After that it publishes nothing.
func (d *Directory) Leave(now time.Time, out *protocol.Out) {
	if !d.enter(now, out) || d.leaving {
		return
	}
	d.leaving = true
	e := *d.self.entry
	e.Left = true
	e.Version++
	d.setSelf(now, &e)
	d.inquiries.Clear()
	if d.unpublished { // no other node knows this one
		d.unsent, d.batchAt, d.publishAt = peer.Set{}, time.Time{}, time.Time{}
		return
	}
	d.publish(d.self, out)
}

// setSelf replaces the entry of this node and publishes it with the next batch.
func (d *Directory) setSelf(now time.Time, e *protocol.Entry) {
	d.cfg.Sign(e)
	d.self.entry = e
	d.changed(now, d.self)
	d.updateStatus(now, d.self)
	d.publishSoon(now, d.self)
}

// applyToSelf handles a received record about this node. Only this node changes its entry. It
// replies to accusations with a higher version of the entry.
func (d *Directory) applyToSelf(now time.Time, rec *protocol.Record, from peer.ID, out *protocol.Out) bool {
	e := *d.self.entry
	if !d.sameProcess(e.ID, rec.Entry.Name, rec.Entry.Started) { // the proofs in the record are for the other name
		d.ignore("node_identity_changed", from, out)
		return false
	}
	if rec.Down > d.self.down && rec.Down < e.Incarnation {
		d.self.down, d.self.downProof = rec.Down, rec.DownProof // an earlier incarnation; all nodes must have the same value
		d.changed(now, d.self)
	}
	switch {
	case d.unpublished || d.leaving:
		return false
	case rec.Down >= e.Incarnation && d.self.isSettling(now, settleSelfFor):
		d.ignore(WhySettling, from, out)
		return false
	case rec.Down >= e.Incarnation:
		return d.returnAfter(now, rec.Down, rec.DownProof, out)
	case replaces(rec.Entry, d.self.entry):
		d.ignore("own_record_forged", from, out)
		if rec.Entry.Left || rec.Entry.Incarnation > e.Incarnation {
			return false // no valid reply exists
		}
		e.Version = rec.Entry.Version
	case !slices.ContainsFunc(rec.Opinions, func(o protocol.Opinion) bool {
		return o.Incarnation == e.Incarnation && o.Version == e.Version
	}):
		return false
	}
	// A single accusation is enough for a reply (SWIM, section 4.2).
	if e.Version >= versionMax {
		return d.returnAfter(now, e.Incarnation, d.newTombstone(&e, e.Incarnation).Proof, out)
	}
	e.Version++
	d.meter.NoteLate()
	d.setSelf(now, &e)
	return true
}

// returnAfter gives this node the next incarnation, because it was declared down. Applications
// on other nodes see it go down and come up again.
func (d *Directory) returnAfter(now time.Time, down uint64, proof protocol.Proof, out *protocol.Out) bool {
	e := *d.self.entry
	e.Incarnation, e.Version = down+1, 1
	if e.Incarnation-e.Started > returnsMax {
		d.stop(protocol.Fatal{Why: "reported down too often: restart this node to get a new node ID"}, out)
		return false
	}
	d.self.down, d.self.downProof = down, proof
	d.self.returned = now
	d.meter.NoteLate()
	d.setSelf(now, &e)
	return true
}

// receivedPart is called when a peer has sent new records, and more follow. A new node waits for the rest of a long
// list, because once it has published itself, it takes only a few unknown members at a time.
func (d *Directory) receivedPart(now time.Time) {
	if d.unpublished && !d.synced && !d.publishAt.IsZero() {
		d.publishAt = deadline.Earliest(now.Add(syncWait), d.syncEnd)
		d.source.until = now.Add(askPatience)
	}
}

// received is called when a peer has sent all its records. A new node then checks whether other
// processes have its name.
func (d *Directory) received(now time.Time, out *protocol.Out) {
	if d.unpublished && !d.leaving && !d.synced {
		d.synced, d.nameAt, d.publishAt = true, now, now.Add(nameWait)
		d.nameDue(now, out)
		d.answerRequests(out)
	}
}

// publishSelfDue ends the waiting of a new node: first for the records of a peer, and then for
// probes of processes with its name.
func (d *Directory) publishSelfDue(now time.Time, out *protocol.Out) {
	switch {
	case !d.unpublished || !deadline.Due(now, d.publishAt):
	case d.synced:
		d.publishSelf(now)
	default:
		d.received(now, out)
	}
}

// publishSelf publishes the entry of a new node. Started gets a higher value than that of any
// known process with the same name.
func (d *Directory) publishSelf(now time.Time) {
	e := *d.self.entry
	limit := uint64(now.Add(aheadMax).UnixMilli())
	for _, c := range d.names[e.Name] {
		known := c.started
		if r, ok := d.records.Get(c.id); ok {
			known = max(known, r.entry.Incarnation)
		}
		if t, ok := d.tombstones.Get(c.id); ok {
			known = max(known, t.Incarnation)
		}
		if known < limit {
			e.Started = max(e.Started, known+1)
		}
	}
	e.Incarnation = e.Started
	d.unpublished, d.publishAt = false, time.Time{}
	d.growth.joined = now
	d.setSelf(now, &e)
	d.addClaim(now, e.Name, claim{e.Started, e.ID})
}

// publishSoon adds a record to the next batch.
func (d *Directory) publishSoon(now time.Time, r *record) {
	if d.unpublished && r == d.self {
		return
	}
	d.unsent.Add(r.id())
	if d.batchAt.IsZero() {
		spread := d.cfg.BatchMax - d.cfg.BatchMin
		d.batchAt = now.Add(d.cfg.BatchMin + time.Duration(d.rng.Int64N(int64(spread)+1)))
	}
}

// publish publishes one record at once.
func (d *Directory) publish(r *record, out *protocol.Out) {
	d.unsent.Remove(r.id())
	out.Add(protocol.PublishRecords{Records: []protocol.Record{r.exportAt(d.last)}})
}

func (d *Directory) batchDue(now time.Time, out *protocol.Out) {
	if !deadline.Due(now, d.batchAt) {
		return
	}
	d.batchAt = time.Time{}
	var records []protocol.Record
	for _, id := range d.unsent.IDs() {
		if r, ok := d.records.Get(id); ok {
			records = append(records, r.exportAt(now))
		}
	}
	d.unsent = peer.Set{}
	for _, chunk := range d.chunks(records) {
		out.Add(protocol.PublishRecords{Records: chunk})
	}
}

// chunks divides records into parts that fit in one message each.
func (d *Directory) chunks(records []protocol.Record) [][]protocol.Record {
	var all [][]protocol.Record
	begin, size := 0, 0
	for i := range records {
		n := sizeOf(&records[i])
		if i > begin && (size+n > d.cfg.ChunkBytes || i-begin >= protocol.MaxRecords) {
			all = append(all, records[begin:i:i])
			begin, size = i, 0
		}
		size += n
	}
	if begin < len(records) {
		all = append(all, records[begin:])
	}
	return all
}
