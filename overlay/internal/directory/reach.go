package directory

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Other nodes may be unable to connect to a member, because its configuration has a wrong address or
// a firewall rejects connections. The member is still connected by the links that it opened itself.
// So a failed connection does not prove that a member is down if it has replied to accusations before.

const (
	// missesMax is the number of connections to a peer that must fail in a row before it counts as
	// unreachable.
	missesMax = 2
	// trustMin and trustMax limit the time after a reply for which failed connections do not accuse
	// a member again.
	trustMin = 30 * time.Second
	trustMax = 10 * time.Minute
	// complaintFor is the time for which the report of a peer that it cannot connect to this node is
	// valid. Each ping repeats the report.
	complaintFor = 10 * time.Second
)

// Reached stores the address at which this node connected to a peer.
func (d *Directory) Reached(id protocol.LinkID, addr string) {
	if l := d.link(id); l != nil {
		l.addr = addr
	}
}

// notReachedYet returns a peer to which this node has not connected itself, or nil. Peers without
// a failed attempt come first. later is set if there are peers that it cannot try yet:
// their addresses are not known, or it is probing them.
func (d *Directory) notReachedYet() (next *record, later bool) {
	for i := range d.links {
		l := &d.links[i]
		r, ok := d.records.Get(l.peer)
		switch {
		case !ok || r.status != protocol.StatusAlive:
			later = true
		case len(r.entry.Addrs) == 0 || slices.Contains(r.entry.Addrs, l.addr):
		case d.probes.Has(l.peer):
			later = true
		case next == nil || r.misses < next.misses:
			next = r
		}
	}
	return next, later
}

// reachDue tries to connect to a peer that has opened the link itself.
func (d *Directory) reachDue(now time.Time, out *protocol.Out) {
	if !deadline.Due(now, d.reachAt) {
		return
	}
	r, later := d.notReachedYet()
	switch {
	case r == nil && later && !d.leaving:
		d.reachAt = now.Add(d.cfg.ProbeEvery / 10)
		return
	case r == nil || d.leaving:
		d.reachAt = time.Time{}
		return
	case r.misses > 0:
		d.reachAt = now.Add(d.jitter(d.cfg.ProbeEvery))
	default:
		d.reachAt = now.Add(d.jitter(d.cfg.ProbeEvery / 10))
	}
	if !now.Before(d.quietUntil) && !d.Level().DefersChecks() {
		d.probe(now, r.entry.Info(), forReach, out)
	}
}

// retryUnreached tries to connect to one of the members that have refused before. Random probes are too rare to notice
// that a firewall has been repaired. reachDue does the same for peers.
func (d *Directory) retryUnreached(now time.Time, out *protocol.Out) {
	ids := d.unreached.IDs()
	if len(ids) == 0 || d.Level().DefersChecks() {
		return
	}
	if r, ok := d.records.Get(ids[d.rng.IntN(len(ids))]); ok && r.isLiving() && d.linkTo(r.id()) == nil {
		d.probe(now, r.entry.Info(), forReach, out)
	}
}

// connected notes that this node has connected to a member.
func (d *Directory) connected(r *record, addr string) {
	if l := d.linkTo(r.id()); l != nil {
		l.addr = cmp.Or(addr, r.entry.Addrs[0])
	}
	r.misses, r.refusedIn = 0, 0
	d.setUnreached(r.id(), false)
}

// countMiss notes that a connection to a living member failed.
func (d *Directory) countMiss(r *record) {
	if r.misses = min(r.misses+1, missesMax); r.misses == missesMax {
		d.setUnreached(r.id(), true)
	}
}

func (d *Directory) setUnreached(id peer.ID, unreached bool) {
	if unreached && d.unreached.Add(id) || !unreached && d.unreached.Remove(id) {
		d.rosterChanged()
	}
}

// complain stores whether a peer can connect to this node.
func (d *Directory) complain(now time.Time, by peer.ID, unreached bool) {
	had, n := d.complaints.Has(by), d.complaints.Len()
	if d.complaints.Delete(by); unreached && d.linkTo(by) != nil {
		d.complaints.Put(by, now)
	}
	d.complaints.DeleteFunc(func(_ peer.ID, at time.Time) bool { return now.Sub(at) >= complaintFor })
	if d.complaints.Has(by) != had || d.complaints.Len() != n {
		d.rosterChanged()
	}
}

// listUnreached returns the living members to which other nodes cannot connect, as far as this node
// knows.
func (d *Directory) listUnreached() (list []protocol.Unreached) {
	if d.complaints.Len() > 0 {
		list = append(list, protocol.Unreached{ID: d.self.id(), By: d.complaints.Keys()})
	}
	for _, id := range d.unreached.IDs() {
		if r, ok := d.records.Get(id); ok && r.isLiving() {
			list = append(list, protocol.Unreached{ID: id, By: []peer.ID{d.self.id()}})
		}
	}
	return list
}

// countReply notes that a member has replied to an accusation.
func (r *record) countReply(now time.Time) {
	if now.Sub(r.repliedAt) > 2*trustFor(r.replies) {
		r.replies = 0
	}
	r.replies, r.repliedAt = min(r.replies+1, 16), now
}

// trustFor returns the time for which a member is trusted after this number of replies.
func trustFor(replies uint8) time.Duration {
	if replies == 0 {
		return 0
	}
	return min(trustMin<<(replies-1), trustMax)
}

// isTrusted reports whether failed connections alone do not prove that a member is down. If the
// member goes down, its peers detect that, unless they go down with it. So no member is trusted
// after any other one went down.
func (d *Directory) isTrusted(now time.Time, r *record, isRefused bool) bool {
	// In an overload, members go down all the time. Each node whose probe of a slow one has timed out would accuse it
	// again after its reply, and so recruit the next committee to do the same.
	if !isRefused && d.Level().NeedsMoreEvidence() && now.Sub(r.repliedAt) < trustMin {
		return true
	}
	return r.replies > 0 && now.Sub(r.repliedAt) < trustFor(r.replies) && d.lastDown.Before(r.repliedAt)
}
