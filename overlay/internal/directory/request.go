package directory

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A new node asks one peer at a time for the member list, and answers no request until it has the list. Otherwise each
// peer would send all of it, and another new node would take a part of it for the whole.

// askPatience is the time without new records after which a new node asks again.
const askPatience = syncWait / 2

// source is the peer that a new node has asked for the member list.
type source struct {
	link  protocol.LinkID
	until time.Time // the end of askPatience
}

// compareAsNew replaces compare until the node has the member list.
func (d *Directory) compareAsNew(now time.Time, l *link, out *protocol.Out) {
	waits := now.Before(d.source.until) && d.link(d.source.link) != nil
	switch {
	case l.digest == d.digest && (!waits || l.id == d.source.link):
		d.received(now, out)
	case !waits && l.digest != 0: // a peer without records is new too
		d.source = source{link: l.id, until: now.Add(askPatience)}
		out.Add(protocol.Send{Link: l.id, Msg: d.hashes()})
	}
}

// RequestRecords asks a peer for all records that differ. The last message of its response is a SyncRecords without
// More. Until then the peer can introduce any number of members, because the node's first peer can have been new too.
func (d *Directory) RequestRecords(now time.Time, id protocol.LinkID, out *protocol.Out) {
	if l := d.link(id); l != nil && l.unlimitedUntil.IsZero() {
		l.unlimitedUntil = now.Add(syncMax)
	}
	out.Add(protocol.Send{Link: id, Msg: d.hashes()})
}

// HasName reports whether this node has checked that no other process has its name.
func (d *Directory) HasName() bool { return !d.unpublished }

// answerRequests answers the peers that asked for records before this node had the member list.
func (d *Directory) answerRequests(out *protocol.Out) {
	for i := range d.links {
		l := &d.links[i]
		if request := l.request; request.Buckets != nil {
			l.request = protocol.SyncHashes{}
			d.syncHashes(l.id, l.peer, request, out)
		}
	}
}
