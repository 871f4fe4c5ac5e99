package directory

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// inquiry is the state of the failure detection for one member that is alive or suspect. It
// exists while this node has evidence against the member, or any node accuses it.
type inquiry struct {
	id   peer.ID
	next time.Time // when to continue; zero: when the probe ends

	// evidence of this node
	silent protocol.LinkID // a link without responses to pings; closed when the probe has ended
	reset  time.Time       // when the link broke; zero: it did not
	strong bool            // and the node then refused a new connection
	fails  int             // probes that failed in a row
	tryAt  time.Time       // the next probe; zero: none
	// accuseAt is when the first refusal accuses the member, unless a later probe has decided; zero: never.
	accuseAt time.Time

	// accusations of any node
	incarnation, version uint64    // of the accused entry
	accused              time.Time // when this node received the first accusation; zero: none
	from                 time.Time // when the committee and the timeout began: then, or at the end of the last denial
	asked                bool      // this node is in the committee, and has started a probe
	final                bool      // the last probe before the member is declared down is running
}

// wakeBy continues the inquiry at the given time or earlier.
func (q *inquiry) wakeBy(at time.Time) { q.next = deadline.Earliest(q.next, at) }

// clearAccusation deletes the state of the accusation, but not the evidence of this node.
func (q *inquiry) clearAccusation() {
	q.accused, q.from, q.asked, q.final, q.incarnation, q.version = time.Time{}, time.Time{}, false, false, 0, 0
}

// restart discards what a delay of this node's own event loop may have caused.
func (q *inquiry) restart(now time.Time) {
	hadEvidence := q.silent != 0 || !q.reset.IsZero() || q.fails > 0
	q.silent, q.strong, q.fails, q.asked, q.final, q.tryAt = 0, false, 0, false, false, time.Time{}
	q.accuseAt = time.Time{}
	if hadEvidence {
		q.tryAt = now
	}
	if !q.reset.IsZero() {
		q.reset = now
	}
	if !q.accused.IsZero() {
		q.accused, q.from = now, now
	}
}

// inquire returns the inquiry about a member, and creates it if necessary.
func (d *Directory) inquire(r *record) *inquiry {
	q, ok := d.inquiries.Get(r.id())
	if !ok {
		q = &inquiry{id: r.id()}
		d.inquiries.Put(q.id, q)
	}
	return q
}

// closeIfDone deletes an inquiry without evidence and accusation.
func (d *Directory) closeIfDone(q *inquiry) {
	if q.accused.IsZero() && q.silent == 0 && q.reset.IsZero() && q.fails == 0 && q.tryAt.IsZero() {
		d.inquiries.Delete(q.id)
	}
}

// reconsider is called when an accusation has ended, or when a response is older than the
// evidence. If this node still has evidence, it probes the member again.
func (d *Directory) reconsider(now time.Time, q *inquiry) {
	d.closeIfDone(q)
	if d.inquiries.Has(q.id) && q.tryAt.IsZero() && !d.probes.Has(q.id) {
		q.strong, q.fails, q.tryAt = false, 0, now.Add(d.cfg.RankEvery)
		q.wakeBy(q.tryAt)
	}
}

// linkBroke is called when the link to a peer broke. It probes the peer at once.
func (d *Directory) linkBroke(now time.Time, id peer.ID, out *protocol.Out) {
	r, ok := d.records.Get(id)
	if !ok || !r.isLiving() || r == d.self || d.leaving {
		return
	}
	q := d.inquire(r)
	q.reset, q.strong = now, false
	q.accuseAt = time.Time{}
	d.tryProbe(now, q, r, out)
}

// linkSilent is called when a peer did not respond to several pings. It probes the peer over a
// new connection. The link stays open until then, because a late Pong may arrive.
func (d *Directory) linkSilent(now time.Time, l *link, out *protocol.Out) {
	r, ok := d.records.Get(l.peer)
	if !ok || !r.isLiving() || d.leaving {
		d.hangupSilent(l.id, out)
		return
	}
	q := d.inquire(r)
	q.silent = l.id
	d.tryProbe(now, q, r, out)
}

// hangupSilent closes a link without responses to pings. Its LinkDown follows.
func (d *Directory) hangupSilent(id protocol.LinkID, out *protocol.Out) {
	out.Add(protocol.Hangup{Link: id, Why: "no response to pings"})
	if l := d.link(id); l != nil {
		l.unanswered = time.Time{}
	}
}

// tryProbe probes a member because of this node's own evidence. If no probe can start, it tries
// again soon.
func (d *Directory) tryProbe(now time.Time, q *inquiry, r *record, out *protocol.Out) {
	q.tryAt = time.Time{}
	if !d.probe(now, r.entry.Info(), forEvidence, out) {
		q.tryAt = now.Add(d.cfg.ProbeTimeout / 10)
		q.wakeBy(q.tryAt)
	}
}

// responded is called when a member responded to a ping that was sent at the given time. It
// deletes the evidence of this node. If the ping was sent after an accusation, this node denies
// the accusation.
func (d *Directory) responded(now time.Time, q *inquiry, sent time.Time, out *protocol.Out) {
	if sent.Before(q.reset) { // the link broke later
		d.reconsider(now, q)
		return
	}
	q.reset, q.strong, q.fails, q.tryAt, q.final = time.Time{}, false, 0, time.Time{}, false
	q.accuseAt = time.Time{}
	if r, ok := d.records.Get(q.id); ok && !q.accused.IsZero() && !sent.Before(q.accused) {
		d.deny(now, r, out)
	}
	d.closeIfDone(q)
}

// noResponse is called when a probe of a living member failed. strong is set if another node
// responded, or the connection was refused.
func (d *Directory) noResponse(now time.Time, q *inquiry, r *record, p *probe, strong bool, out *protocol.Out) {
	q.fails++
	switch {
	case q.final && p.purpose&forFinal != 0:
		q.final = false
		if !d.mayAccuse(now, q.strong || strong) {
			q.wakeBy(now.Add(d.cfg.RankEvery))
			return
		}
		d.declareDown(now, r, out)
	case q.silent != 0:
		link := q.silent
		q.silent = 0
		d.accuseOrWait(now, q, r, false, out)
		d.hangupSilent(link, out)
	case !q.reset.IsZero() && strong:
		d.noteRefusal(now, q, r, p, out)
	case q.asked && p.purpose&forCommittee != 0, q.fails >= d.cfg.ProbeTries && q.accuseAt.IsZero():
		d.accuseOrWait(now, q, r, false, out)
	default: // a refused connection takes no time, so wait before the next probe
		q.tryAt = deadline.Later(now, p.began.Add(d.cfg.ProbeTimeout/2))
		q.wakeBy(q.tryAt)
	}
}

// noteRefusal is called when a member refuses a connection after its link broke. A restarting proxy does that for a
// moment too, so only a probe that began ConfirmAfter after the break accuses the member at once.
func (d *Directory) noteRefusal(now time.Time, q *inquiry, r *record, p *probe, out *protocol.Out) {
	q.strong = true
	q.accuseAt = now
	if confirmAt := q.reset.Add(d.cfg.ConfirmAfter); p.began.Before(confirmAt) {
		q.tryAt = deadline.Later(now, confirmAt)
		q.accuseAt = deadline.Later(now, q.reset.Add(d.cfg.AccuseAfter))
		q.wakeBy(q.tryAt)
	}
	d.accuseIfDue(now, q, r, out)
}

// accuseIfDue accuses a member that has refused a connection, or waits for the time to do so.
func (d *Directory) accuseIfDue(now time.Time, q *inquiry, r *record, out *protocol.Out) {
	if !deadline.Due(now, q.accuseAt) {
		q.wakeBy(q.accuseAt)
		return
	}
	q.accuseAt = time.Time{}
	q.tryAt = time.Time{}
	d.accuseOrWait(now, q, r, true, out)
}

// accuseOrWait accuses a member. If this node may not accuse any member now, it probes the
// member again later. Then one more failed probe is enough.
func (d *Directory) accuseOrWait(now time.Time, q *inquiry, r *record, strong bool, out *protocol.Out) {
	if d.accuse(now, q, r, strong, out) {
		return
	}
	q.fails, q.asked = max(0, d.cfg.ProbeTries-1), false
	q.tryAt = now.Add(5 * d.cfg.RankEvery)
	if now.Before(d.quietUntil) {
		q.tryAt = d.quietUntil
	}
	q.wakeBy(q.tryAt)
}

// inquiryDue continues an inquiry whose deadline has passed.
func (d *Directory) inquiryDue(now time.Time, id peer.ID, out *protocol.Out) {
	q, ok := d.inquiries.Get(id)
	if !ok || !deadline.Due(now, q.next) {
		return
	}
	q.next = time.Time{}
	if now.Before(d.quietUntil) {
		q.next = d.quietUntil
		return
	}
	r, _ := d.records.Get(id)
	d.review(now, r, out) // a denial may have ended, or an accuser may be down
	if !d.inquiries.Has(id) {
		return
	}
	d.accuseIfDue(now, q, r, out)
	switch {
	case q.tryAt.IsZero():
	case now.Before(q.tryAt):
		q.wakeBy(q.tryAt)
	default:
		d.tryProbe(now, q, r, out)
	}
	switch {
	case !d.inquiries.Has(id):
	case q.accused.IsZero():
		d.reconsider(now, q)
	default:
		d.followAccusation(now, q, r, out)
	}
}

// followAccusation probes the member if this node is in the committee, and declares it down after
// the timeout. A denial stops both until it has ended.
func (d *Directory) followAccusation(now time.Time, q *inquiry, r *record, out *protocol.Out) {
	e := d.weigh(now, r)
	if !e.deniedUntil.IsZero() {
		q.from, q.asked, q.final = e.deniedUntil, false, false
		q.wakeBy(e.deniedUntil)
		return
	}
	if now.Before(q.from) { // the author of the denial has accused the member since
		q.from = now
	}
	stretch := 1
	if d.isUnsure(r) {
		stretch = overload.StrainFactor
	}
	round := int(now.Sub(q.from) / d.cfg.RankEvery)
	hasEnough := stretch > 1 && e.weight >= 2*d.cfg.Committee // further probes and opinions would only add load
	if !e.mine && !q.asked && !hasEnough && d.inCommittee(r, d.cfg.Committee*(round/stretch+1)) {
		q.asked = d.probe(now, r.entry.Info(), forCommittee, out)
	}
	timeout := time.Duration(stretch) * d.suspicionTimeout(e)
	if !e.mine {
		timeout *= 2 // the accusers decide first
	}
	switch {
	case !e.mine && !q.asked, q.final:
	case now.Before(q.from.Add(timeout)):
		q.wakeBy(q.from.Add(timeout))
	case d.mayAccuse(now, q.strong):
		q.final = d.probe(now, r.entry.Info(), forFinal, out)
	}
	q.wakeBy(q.from.Add(time.Duration(round+1) * d.cfg.RankEvery))
}
