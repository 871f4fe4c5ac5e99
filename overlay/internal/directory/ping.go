package directory

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// link is a link of the active view.
type link struct {
	id         protocol.LinkID
	peer       peer.ID
	name       string        // of the peer
	pingAt     time.Time     // the next ping
	pingedAt   time.Time     // the last ping of this node
	unanswered time.Time     // the first ping after the last Pong; zero: none
	digest     uint64        // the last digest of the peer
	syncAt     time.Time     // no new exchange of records before
	addr       string        // the address to which this node connected; empty: the peer opened the connection
	fastest    time.Duration // round trip; zero: none was measured
	latest     time.Duration // round trip
	shiftedAt  time.Time     // when it last differed much from the one before
	pongAt     time.Time     // when the last Pong arrived
	pongClock  time.Duration // the peer's clock in it

	differences    int       // comparisons in a row with another digest, since the last exchange
	newsAt         time.Time // from then on a single difference starts an exchange, see compareSoon; zero: never
	owesTombstones bool      // the peer had no record when the link began, and has not received the tombstones
	wasNew         bool      // the peer had no member list on this link
	unlimitedUntil time.Time // see RequestRecords
	transfer       transfer
	request        protocol.SyncHashes // waits until this node has the member list
}

// NeighborUp is called when a link was added to the active view. The first Ping has the digest,
// so both nodes compare their records at once.
func (d *Directory) NeighborUp(now time.Time, id protocol.LinkID, who protocol.PeerInfo, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	i, known := d.findLink(id)
	if known {
		return
	}
	d.links = slices.Insert(d.links, i, link{
		id: id, peer: who.ID, name: who.Name, owesTombstones: !d.records.Has(who.ID) && d.tombstones.Len() > 0,
		differences: differencesMin, // no broadcast has used this link
	})
	l := &d.links[i]
	d.reachAt = deadline.Earliest(d.reachAt, now.Add(d.jitter(d.cfg.ProbeEvery/10)))
	if d.unpublished && d.publishAt.IsZero() {
		d.publishAt, d.syncEnd = now.Add(syncWait), now.Add(syncMax)
	}
	d.ping(now, l, out)
	l.pingAt = d.nextPing(now)
}

// NeighborDown is called when a link has left the active view. A broken or closed connection
// starts a probe. An announced end of the link does not.
func (d *Directory) NeighborDown(now time.Time, id protocol.LinkID, who peer.ID, why protocol.DownWhy, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	i, known := d.findLink(id)
	if !known {
		return
	}
	d.links = slices.Delete(d.links, i, i+1)
	if len(d.links) == 0 {
		d.aloneSince = now
	}
	if why == protocol.DownReset || why == protocol.DownStalled || why == protocol.DownClosed {
		d.linkBroke(now, who, out)
	}
}

func (d *Directory) findLink(id protocol.LinkID) (int, bool) {
	return slices.BinarySearchFunc(d.links, id, func(l link, id protocol.LinkID) int { return cmp.Compare(l.id, id) })
}

func (d *Directory) link(id protocol.LinkID) *link {
	if i, ok := d.findLink(id); ok {
		return &d.links[i]
	}
	return nil
}

// linkTo returns a link to a peer, or nil.
func (d *Directory) linkTo(id peer.ID) *link {
	for i := range d.links {
		if d.links[i].peer == id {
			return &d.links[i]
		}
	}
	return nil
}

// Receive handles a Ping, Pong, SyncHashes or SyncRecords. It can arrive over any link, also over
// one that is not in the active view.
func (d *Directory) Receive(now time.Time, id protocol.LinkID, from peer.ID, msg protocol.Message, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	switch m := msg.(type) {
	case protocol.Ping:
		d.complain(now, from, m.Unreached)
		d.meter.NoteLoad(now, from, m.Load)
		clock := d.clock(now)
		out.Add(protocol.Send{Link: id, Msg: protocol.Pong{
			Seq: m.Seq, Echo: m.Sent, Received: clock, Sent: clock,
			Digest: d.digest, Component: d.componentFor(id), Size: d.size(), Load: d.meter.Load(),
		}})
		d.compare(now, id, m.Digest, m.Size, out)
		d.takeTurns(now, id, m)
	case protocol.Pong:
		d.pong(now, id, from, m, out)
	case protocol.SyncHashes:
		d.syncHashes(id, from, m, out)
	case protocol.SyncRecords:
		d.syncRecords(now, id, from, m, out)
	default:
		d.ignore("unexpected_message_type", from, out)
	}
	d.Check()
}

// Heard notes that a message arrived directly from a member. Member shows the time. It does not
// affect the failure detection, which needs a Pong. Heard reports whether the member list has changed, and with it
// perhaps the deadline.
func (d *Directory) Heard(now time.Time, from peer.ID) (changed bool) {
	r, ok := d.records.Get(from)
	if !ok {
		return false
	}
	doubted := r.waits || r.isDoubtful()
	r.heard = now
	if doubted {
		d.endWait(r)
		d.changed(now, r)
	}
	return doubted
}

// Receiving is called while data arrives over a busy link. A Pong may wait behind it, so the link is not silent.
func (d *Directory) Receiving(id protocol.LinkID) {
	if l := d.link(id); l != nil {
		l.unanswered = time.Time{}
	}
}

// size returns the number of living members for a ping, or 0 if this node is still fetching the member list.
func (d *Directory) size() uint32 {
	if !d.Synced() {
		return 0
	}
	return uint32(d.living)
}

// componentFor returns the component for a Pong. A peer needs none, because it is in the same one.
func (d *Directory) componentFor(id protocol.LinkID) peer.ID {
	if d.link(id) != nil {
		return peer.ID{}
	}
	return d.component
}

func (d *Directory) newPing(now time.Time) protocol.Ping {
	d.pingSeq++
	return protocol.Ping{Seq: d.pingSeq, Sent: d.clock(now), Digest: d.digest, Size: d.size(), Load: d.meter.Load()}
}

func (d *Directory) ping(now time.Time, l *link, out *protocol.Out) {
	ping := d.newPing(now)
	ping.Unreached = d.unreached.Has(l.peer)
	if !l.pongAt.IsZero() {
		passed := now.Sub(l.pongAt)
		ping.YourClock = l.pongClock + passed - passed/protocol.DriftPer
	}
	out.Add(protocol.Send{Link: l.id, Msg: ping})
	l.pingedAt = now
	if l.unanswered.IsZero() {
		l.unanswered = now
	}
}

// nextPing returns the same time for all links, so that their pings wake this node only once.
func (d *Directory) nextPing(now time.Time) time.Time {
	return deadline.Next(now, d.beat, d.cfg.PingEvery)
}

// turnPings is the number of pings after which it is the other node's turn. Only its own pings measure the round trip.
const turnPings = 8

// takeTurns is called with a Ping of the peer. One exchange shows both nodes that the other is alive, so this node puts
// off its own ping until the peer's next one is overdue. Silence still counts from an own ping, so no member is down
// sooner, whatever the version and the settings of the peer. With any sign of trouble, both nodes ping.
func (d *Directory) takeTurns(now time.Time, id protocol.LinkID, m protocol.Ping) {
	l := d.link(id)
	if l == nil {
		return
	}
	isLinkWell := l.unanswered.IsZero() && l.differences == 0 && !d.inquiries.Has(l.peer) && !d.unreached.Has(l.peer)
	isPunctual := m.Load == 0 && d.Level().TrustsTimeouts() && !d.meter.HasSlowMember(now)
	// Timeouts derive from the round trip, so it is measured until it is steady again.
	turn := (turnPings - 1) * d.cfg.PingEvery
	isMeasured := now.Sub(l.shiftedAt) > turn && now.Sub(l.pingedAt) < turn
	if isLinkWell && isPunctual && isMeasured {
		// This ping is nearly always put off again, so its timer must not cost a wake-up of its own.
		l.pingAt = deadline.Next(now.Add(d.cfg.PingEvery+d.pingSlack()), d.beat, d.cfg.PingEvery/4)
	} else {
		l.pingAt = deadline.Earliest(l.pingAt, d.nextPing(now))
	}
}

// pingSlack returns by how much a ping may be late without being a sign of trouble.
func (d *Directory) pingSlack() time.Duration { return d.cfg.PingEvery / 25 }

// pingDue sends pings, and finds links without responses.
func (d *Directory) pingDue(now time.Time, out *protocol.Out) {
	for i := range d.links {
		l := &d.links[i]
		if deadline.Due(now, d.silentAt(l)) {
			d.linkSilent(now, l, out)
		}
		if !now.Before(l.pingAt) {
			d.ping(now, l, out)
			l.pingAt = d.nextPing(now)
			if l.newsAt.After(now) {
				l.pingAt = deadline.Earliest(l.pingAt, l.newsAt)
			}
		}
	}
}

// silentAt returns the time at which too many pings of a link have no response. It returns zero
// if all pings have a response, or if the peer is being probed already.
func (d *Directory) silentAt(l *link) time.Time {
	if l.unanswered.IsZero() {
		return time.Time{}
	}
	if q, ok := d.inquiries.Get(l.peer); ok && d.link(q.silent) != nil {
		return time.Time{}
	}
	return l.unanswered.Add(d.silentAfter())
}

func (d *Directory) silentAfter() time.Duration {
	return d.Level().Timeout(time.Duration(d.cfg.MissedMax) * d.cfg.PingEvery)
}

func (d *Directory) pong(now time.Time, id protocol.LinkID, from peer.ID, m protocol.Pong, out *protocol.Out) {
	sent := d.start.Add(m.Echo)
	if m.Echo < 0 || sent.After(now) || m.Sent < m.Received || m.Seq > d.pingSeq {
		d.ignore("unexpected_pong", from, out)
		return
	}
	if p := d.findProbe(func(p *probe) bool { return p.link == id }); p != nil {
		d.probeSucceeded(now, p, sent, out)
		d.compare(now, id, m.Digest, m.Size, out)
		return
	}
	busy := m.Sent - m.Received
	rtt := max(0, now.Sub(sent)-busy)
	delayed := !sent.After(d.gapAt) || rtt >= d.silentAfter() // the measurement has a delay of an event loop
	// A node that is seconds behind with reading loses its peers, and would then see no sign of its overload.
	if _, isPooled := d.pooled[id]; isPooled && delayed && sent.After(d.gapAt) {
		d.meter.NoteSlow(now, from)
	}
	if l := d.link(id); l.endsWindow(m) {
		// The ping has waited behind the window, so it measures nothing.
		d.sendParts(id, l.transfer.parts, out)
	} else if !delayed {
		d.poolMeasured(now, id, rtt, out)
		out.Add(protocol.LinkTiming{Link: id, RTT: rtt, Offset: m.Echo + (now.Sub(sent)-busy)/2 - m.Received})
	}
	if l := d.link(id); l != nil {
		if sent.After(d.gapAt) { // a single pause of this node is no overload
			d.noteRoundTrip(now, l, rtt)
		}
		l.unanswered = time.Time{}
		l.pongAt = now
		l.pongClock = m.Sent
		if q, ok := d.inquiries.Get(l.peer); ok {
			if q.silent == l.id {
				q.silent = 0
			}
			d.responded(now, q, sent, out)
		}
	} else if p := d.pooled[id]; p != nil && p.fastest == unmeasured {
		d.measure(now, p, out) // calls over a link without any measurement are rejected as too late
	}
	d.compare(now, id, m.Digest, m.Size, out)
}

// lateBy is the delay, beyond the fastest round trip of a link, from which a Pong is a sign of an overload.
const lateBy = 300 * time.Millisecond

// noteRoundTrip is called with the time that a Pong of a peer has needed.
func (d *Directory) noteRoundTrip(now time.Time, l *link, rtt time.Duration) {
	if l.fastest == 0 || rtt < l.fastest {
		l.fastest = max(1, rtt)
	}
	if (rtt - l.latest).Abs() > d.pingSlack() {
		l.shiftedAt = now
	}
	l.latest = rtt
	if rtt-l.fastest >= lateBy {
		d.meter.NoteSlow(now, l.peer)
	}
}
