package directory

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Anti-entropy. Ping and Pong have the sender's digest. If it differs, the node with the lower ID
// sends the hashes of its buckets. The other node replies with its records in the buckets that
// differ, and then receives the records that it does not have. A lost message only delays the
// repair, because no node keeps state about an exchange.

// compare starts an exchange if the digest of a peer differs.
func (d *Directory) compare(now time.Time, id protocol.LinkID, digest uint64, out *protocol.Out) {
	l := d.link(id)
	if l == nil {
		return
	}
	l.digest = digest
	switch {
	case digest == d.digest:
		d.received(now, out)
	case d.self.id().Less(l.peer) && !now.Before(l.syncAt) && !d.leaving:
		l.syncAt = now.Add(d.cfg.SyncEvery)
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
	var differ [protocol.Buckets]bool
	for i, theirs := range m.Buckets {
		differ[i] = theirs != d.buckets[i]
	}
	d.sendBuckets(id, &differ, nil, protocol.SyncRecords{Reply: true}, out)
}

// sendBuckets sends the records of some buckets, except those that the receiver has already. Each
// message lists the buckets that are complete with it. The last message is sent even without
// records, because the receiver may wait for it. It has the flags of last.
func (d *Directory) sendBuckets(id protocol.LinkID, buckets *[protocol.Buckets]bool, have map[peer.ID]*protocol.Record, last protocol.SyncRecords, out *protocol.Out) {
	var byBucket [protocol.Buckets][]protocol.Record
	for _, r := range d.records.All() {
		if !buckets[r.bucket] || d.unpublished && r == d.self {
			continue
		}
		if rec, ok := have[r.id()]; !ok || !r.equals(rec) {
			byBucket[r.bucket] = append(byBucket[r.bucket], r.exportAt(d.last))
		}
	}
	var msg protocol.SyncRecords
	size := 0
	for b, records := range byBucket {
		if !buckets[b] {
			continue
		}
		for i := range records {
			n := sizeOf(&records[i])
			if len(msg.Records) > 0 && (size+n > d.cfg.ChunkBytes || len(msg.Records) >= protocol.MaxRecords) {
				msg.Reply, msg.More = last.Reply, true
				out.Add(protocol.Send{Link: id, Msg: msg})
				msg, size = protocol.SyncRecords{}, 0
			}
			msg.Records = append(msg.Records, records[i])
			size += n
		}
		msg.Buckets = append(msg.Buckets, uint8(b))
	}
	msg.Reply, msg.More = last.Reply, last.More
	out.Add(protocol.Send{Link: id, Msg: msg})
}

// syncRecords merges received records. If the sender asks for a reply, this node sends the records
// that differ. If it has a tombstone for a record, it sends the tombstone.
func (d *Directory) syncRecords(now time.Time, id protocol.LinkID, from peer.ID, m protocol.SyncRecords, out *protocol.Out) {
	have := make(map[peer.ID]*protocol.Record, len(m.Records))
	var tombstones []protocol.Record
	anyChange := false
	for i := range m.Records {
		rec := &m.Records[i]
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
	if m.Reply {
		var buckets [protocol.Buckets]bool
		for _, b := range m.Buckets {
			buckets[b] = true
		}
		d.sendBuckets(id, &buckets, have, protocol.SyncRecords{More: m.More}, out)
		if d.leaving && !m.More {
			d.heirs.Add(from)
		}
	}
	if m.More && anyChange {
		d.receivedPart(now)
	}
	if !m.More && d.link(id) != nil {
		d.received(now, out)
	}
	if anyChange {
		d.compareSoon(now, id)
	}
}

// compareSoon sends the next ping to the other peers earlier, so that records from one peer reach
// them within milliseconds.
func (d *Directory) compareSoon(now time.Time, except protocol.LinkID) {
	for i := range d.links {
		l := &d.links[i]
		if soon := l.pinged.Add(d.cfg.PingEvery / 10); l.id != except && l.digest != d.digest && soon.Before(l.pingAt) {
			l.pingAt = deadline.Later(now, soon)
			l.syncAt = deadline.Earliest(l.syncAt, now)
		}
	}
}

// sendTombstones sends all tombstones to a new member. It may have old copies of the records, or
// an older clock than an earlier process of its name.
func (d *Directory) sendTombstones(id protocol.LinkID, out *protocol.Out) {
	var all []protocol.Record
	for _, t := range d.tombstones.All() {
		all = append(all, t.exportAt(d.last))
	}
	d.sendRecords(id, all, out)
}

// sendRecords sends records outside of an exchange.
func (d *Directory) sendRecords(id protocol.LinkID, records []protocol.Record, out *protocol.Out) {
	for _, chunk := range d.chunks(records) {
		out.Add(protocol.Send{Link: id, Msg: protocol.SyncRecords{Records: chunk, More: true}})
	}
}
