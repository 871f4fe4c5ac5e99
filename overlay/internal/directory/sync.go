package directory

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Anti-entropy. Ping and Pong have the sender's digest. If it keeps differing, the node with the lower ID
// sends the hashes of its buckets. The other node replies with its records in the buckets that
// differ, and then receives the records that it does not have. A lost or ignored message only delays the
// repair, because the next comparisons start another exchange.

// differencesMin is the number of comparisons in a row that must differ before an exchange. A link has two in each
// PingEvery. While members change, most differences are broadcasts on their way, which need no exchange.
const differencesMin = 3

// compare starts an exchange if the digest of a peer differs.
func (d *Directory) compare(now time.Time, id protocol.LinkID, digest uint64, size uint32, out *protocol.Out) {
	l := d.link(id)
	if l == nil || d.leaving {
		return
	}
	l.digest, l.wasNew = digest, l.wasNew || size == 0
	l.differences++
	lasts := d.self.id().Less(l.peer) && l.differences >= differencesMin && !now.Before(l.syncAt)
	switch {
	case !d.Synced():
		d.compareAsNew(now, l, out)
	case digest == d.digest:
		l.differences, l.newsAt = 0, time.Time{}
	case d.Level().DefersChecks() && now.Before(l.syncAt):
	case (lasts || deadline.Due(now, l.newsAt)) && !d.isSending(id):
		l.differences = 0
		l.newsAt = time.Time{}
		l.syncAt = now.Add(d.Level().ListPause(d.cfg.SyncEvery))
		out.Add(protocol.Send{Link: id, Msg: d.hashes()})
	}
}

// hashes returns the message that starts an exchange.
func (d *Directory) hashes() protocol.SyncHashes {
	buckets := d.buckets
	return protocol.SyncHashes{Buckets: buckets[:]}
}

// syncHashes replies with all records of the buckets that differ.
func (d *Directory) syncHashes(id protocol.LinkID, from peer.ID, m protocol.SyncHashes, out *protocol.Out) {
	if len(m.Buckets) != protocol.Buckets {
		d.ignore("sync_hashes_invalid_length", from, out)
		return
	}
	if l := d.link(id); l != nil && !d.Synced() {
		l.request = m
		return
	}
	if d.isSending(id) {
		return
	}
	var differ [protocol.Buckets]bool
	for i, theirs := range m.Buckets {
		differ[i] = theirs != d.buckets[i]
	}
	parts := d.listBuckets(id, &differ, nil)
	for i := range parts {
		// The peer has nothing to add to a bucket that it had empty.
		parts[i].Buckets = slices.DeleteFunc(parts[i].Buckets, func(b uint8) bool { return m.Buckets[b] == 0 })
		parts[i].Reply = true
	}
	parts[len(parts)-1].More = false
	d.sendParts(id, parts, out)
}

// listBuckets returns messages with the records of some buckets, except those that the receiver has already. Each
// message lists the buckets that are complete with it. There is always one, because the receiver may wait for it.
func (d *Directory) listBuckets(
	id protocol.LinkID, buckets *[protocol.Buckets]bool, have map[peer.ID]*protocol.Record,
) []protocol.SyncRecords {
	list := d.newPartList()
	if l := d.link(id); l != nil && l.owesTombstones && (!l.wasNew || d.coversAll(buckets)) {
		// An unknown member may have been forgotten, have old copies of the records, or have an older clock than an
		// earlier process of its name. A new node gets the tombstones only from the peer that sends it the list.
		l.owesTombstones = false
		for _, t := range d.tombstonesFor(l) {
			list.add(t.exportAt(d.last))
		}
	}
	var byBucket [protocol.Buckets][]*record
	for _, r := range d.records.All() {
		if !buckets[r.bucket] || d.unpublished && r == d.self {
			continue
		}
		if rec, ok := have[r.id()]; !ok || !r.equals(rec) {
			byBucket[r.bucket] = append(byBucket[r.bucket], r)
		}
	}
	for b, records := range byBucket {
		for _, r := range records {
			list.add(r.exportAt(d.last))
		}
		if buckets[b] {
			list.last().Buckets = append(list.last().Buckets, uint8(b))
		}
	}
	return list.parts
}

// coversAll reports whether some buckets have all records. If they all differ, no other peer has sent its list.
func (d *Directory) coversAll(buckets *[protocol.Buckets]bool) bool {
	for b, hash := range d.buckets {
		if hash != 0 && !buckets[b] {
			return false
		}
	}
	return true
}

// syncRecords merges received records. If the sender asks for a reply, this node sends the records
// that differ. If it has a tombstone for a record, it sends the tombstone.
func (d *Directory) syncRecords(now time.Time, id protocol.LinkID, from peer.ID, m protocol.SyncRecords, out *protocol.Out) {
	have := make(map[peer.ID]*protocol.Record, len(m.Records))
	var tombstones []protocol.Record
	anyChange := false
	for i := range m.Records {
		rec := &m.Records[i]
		d.noteReport(now, rec, peer.ID{})
		changed, newer := d.apply(now, rec, from, out)
		if d.stopped {
			return
		}
		anyChange = anyChange || changed
		if newer != nil {
			tombstones = append(tombstones, newer.exportAt(now))
		} else if rec.Entry != nil {
			have[rec.Entry.ID] = rec
		}
	}
	d.sendRecords(id, tombstones, out)
	if m.Reply && (len(m.Buckets) > 0 || !m.More) && !d.isSending(id) {
		var buckets [protocol.Buckets]bool
		for _, b := range m.Buckets {
			buckets[b] = true
		}
		parts := d.listBuckets(id, &buckets, have)
		parts[len(parts)-1].More = m.More
		d.sendParts(id, parts, out)
		if d.leaving && !m.More {
			d.heirs.Add(from)
		}
	}
	if m.More && anyChange {
		d.receivedPart(now)
	}
	if l := d.link(id); l != nil && !m.More {
		l.unlimitedUntil = time.Time{}
		d.received(now, out)
	}
	if anyChange {
		d.compareSoon(now, id)
	}
}

// compareSoon sends the next ping to the other peers earlier, so that records from one peer reach them quickly. It
// leaves time for the broadcast of a change that the peer has not published yet. Otherwise exchanges would carry each
// such change through the whole cluster.
func (d *Directory) compareSoon(now time.Time, except protocol.LinkID) {
	soon := now.Add(d.cfg.BatchMax * 3 / 2)
	for i := range d.links {
		l := &d.links[i]
		if l.id != except && l.digest != d.digest && l.newsAt.IsZero() {
			l.newsAt = soon
			l.pingAt = deadline.Earliest(l.pingAt, soon)
		}
	}
}

// sendRecords sends records outside of an exchange.
func (d *Directory) sendRecords(id protocol.LinkID, records []protocol.Record, out *protocol.Out) {
	for _, chunk := range d.chunks(records) {
		out.Add(protocol.Send{Link: id, Msg: protocol.SyncRecords{Records: chunk, More: true}})
	}
}
