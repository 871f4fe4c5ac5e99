package directory

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// purpose is a set of reasons for a probe.
type purpose uint8

const (
	forEvidence  purpose = 1 << iota // a link broke or was silent, or an earlier probe failed
	forCommittee                     // this node is in the committee for an accused member
	forFinal                         // the last probe before a member is declared down
	forWatch                         // a random member without a link to this node
	forName                          // the member may have the name of another node
	forReach                         // a peer to which this node has never connected itself
	forNewcomer                      // a random new member, see newcomer.go
)

// probe checks whether a member is alive: it opens a connection and sends a Ping. Its time limit is
// ProbeTimeout, multiplied by the node's own health + 1, because a busy node receives responses
// late (Lifeguard, section IV-A).
type probe struct {
	target  peer.ID
	purpose purpose
	tag     uint64
	began   time.Time
	ends    time.Time
	link    protocol.LinkID // zero: not yet connected
	addr    string          // the address to which this node connected
	name    string          // the target's name in the handshake
}

// probe starts a probe, or adds a purpose to the one that is running. It reports whether a probe
// for this purpose is running.
func (d *Directory) probe(now time.Time, who protocol.PeerInfo, why purpose, out *protocol.Out) bool {
	if p, ok := d.probes.Get(who.ID); ok {
		if why&(forCommittee|forFinal) != 0 && p.began.Before(now) {
			return false // its Ping may be older than the accusation
		}
		p.purpose |= why
		return true
	}
	if d.probes.Len() >= d.cfg.ProbesMax || d.leaving {
		return false
	}
	d.dials++
	timeout := d.Level().Timeout(d.cfg.ProbeTimeout)
	p := &probe{target: who.ID, purpose: why, tag: protocol.DialTag(protocol.OwnerDirectory, d.dials), began: now, ends: now.Add(timeout)}
	d.probes.Put(p.target, p)
	out.Add(protocol.Dial{
		Tag: p.tag, Owner: protocol.OwnerDirectory, Kind: protocol.LinkProbe, Addrs: who.Addrs, Expect: p.target, Timeout: timeout,
	})
	return true
}

func (d *Directory) findProbe(match func(*probe) bool) *probe {
	for _, p := range d.probes.All() {
		if match(p) {
			return p
		}
	}
	return nil
}

// LinkUp is called when the connection of a probe is open. It sends a Ping.
func (d *Directory) LinkUp(now time.Time, in protocol.LinkUp, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	p := d.findProbe(func(p *probe) bool { return p.tag == in.Tag })
	if p == nil || in.Peer.ID != p.target {
		out.Add(protocol.Hangup{Link: in.Link, Why: "probe finished"})
		if p != nil {
			d.probeFailed(now, p, true, out)
		}
		return
	}
	p.link, p.addr, p.name = in.Link, in.Addr, in.Peer.Name
	out.Add(protocol.Send{Link: p.link, Msg: d.newPing(now)})
}

// LinkDown is called when the connection of a probe has ended.
func (d *Directory) LinkDown(now time.Time, in protocol.LinkDown, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	if p := d.findProbe(func(p *probe) bool { return p.link == in.Link }); p != nil {
		d.probeFailed(now, p, false, out)
	}
}

// DialFailed is called when a probe could not connect.
func (d *Directory) DialFailed(now time.Time, in protocol.DialFailed, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	p := d.findProbe(func(p *probe) bool { return p.tag == in.Tag })
	if p == nil {
		return
	}
	switch in.Why {
	case protocol.DialLocal: // a limit of this node
		d.probes.Delete(p.target)
		d.probeAgain(now, p)
	case protocol.DialRefused, protocol.DialOtherNode, protocol.DialSelf:
		d.probeFailed(now, p, true, out)
	case protocol.DialTimeout, protocol.DialTLS, protocol.DialCluster, protocol.DialVersion, protocol.DialNoAddress, protocol.DialNetwork:
		d.probeFailed(now, p, false, out)
	default:
		panic("directory: unknown reason of a failed dial")
	}
}

// probeDue ends a probe without a Pong. Before the connection is open, DialFailed ends it.
func (d *Directory) probeDue(now time.Time, id peer.ID, out *protocol.Out) {
	if p, ok := d.probes.Get(id); ok && p.link != 0 && !now.Before(p.ends) {
		d.probeFailed(now, p, false, out)
	}
}

func (d *Directory) closeProbe(p *probe, out *protocol.Out) {
	d.probes.Delete(p.target)
	if p.link != 0 {
		out.Add(protocol.Hangup{Link: p.link, Why: "probe finished", Flush: true})
	}
}

// probeSucceeded is called when the Pong has arrived. sent is the time of the Ping.
func (d *Directory) probeSucceeded(now time.Time, p *probe, sent time.Time, out *protocol.Out) {
	if now.Sub(sent) >= d.cfg.ProbeTimeout/2 {
		d.meter.NoteSlow(now, p.target)
	}
	if r, ok := d.records.Get(p.target); ok {
		if r.down > 0 || len(r.opinions) > 0 {
			// The member must reply to the accusations. It may not have received them.
			out.Add(protocol.Send{Link: p.link, Msg: protocol.SyncRecords{Records: []protocol.Record{r.export()}}})
		}
		d.connected(r, p.addr)
	}
	d.closeProbe(p, out)
	if p.purpose&forWatch != 0 {
		d.row++
		d.window = min(d.window+1, d.windowMax())
	}
	if p.purpose&forNewcomer != 0 {
		d.tested(now, true, true)
	}
	if p.purpose&forName != 0 {
		d.nameProbed(now, p.target, p.name)
	}
	if q, ok := d.inquiries.Get(p.target); ok {
		if q.silent != 0 { // the member is alive, so only the link is broken
			d.hangupSilent(q.silent, out)
			q.silent = 0
		}
		d.responded(now, q, sent, out)
	}
}

// probeFailed is called when no Pong arrived. strong is set if another node responded, or the
// connection was refused.
func (d *Directory) probeFailed(now time.Time, p *probe, strong bool, out *protocol.Out) {
	d.closeProbe(p, out)
	if p.began.Before(d.gapAt) || now.Before(d.quietUntil) {
		d.probeAgain(now, p) // a delay of this node may be the reason
		return
	}
	r, ok := d.records.Get(p.target)
	if ok && strong {
		r.refusedIn = r.entry.Incarnation
	}
	replaced := p.purpose&forName != 0 && !d.unpublished // a new process probably takes its name
	if ok && r.isLiving() && (p.purpose == forReach || d.isTrusted(now, r, strong)) {
		replaced = false
		if strong || !d.Level().DoubtsItself() {
			d.countMiss(r)
		}
		if q, open := d.inquiries.Get(p.target); !open {
			p.purpose &= forName
		} else if q.accused.IsZero() && q.reset.IsZero() && q.silent == 0 { // only failed connections
			p.purpose &= forName
			q.fails, q.tryAt = 0, time.Time{}
			d.closeIfDone(q)
		}
	}
	if p.purpose&forWatch != 0 {
		d.row = 0
		d.sweep(now)
		if strong {
			d.window = min(2*d.window, d.windowMax())
			d.sweepAt = deadline.Earliest(d.sweepAt, now.Add(d.cfg.SweepEvery)) // also if strained: it has cost no handshake
		} else {
			d.window = max(1, d.window/2)
		}
	}
	if p.purpose&forNewcomer != 0 {
		d.tested(now, false, strong || d.Level().TrustsTimeouts())
	}
	if p.purpose&forName != 0 {
		d.nameProbed(now, p.target, "")
	}
	switch {
	case !ok || !r.isLiving():
	case replaced:
		d.accuseOrWait(now, d.inquire(r), r, strong, out)
	case p.purpose&^(forName|forReach) != 0:
		d.noResponse(now, d.inquire(r), r, p, strong, out)
	default:
		// The probe was no evidence, but an inquiry may have waited for its end.
		if q, open := d.inquiries.Get(p.target); open && q.next.IsZero() {
			q.wakeBy(now)
		}
	}
}

// probeAgain repeats a probe without a usable result later.
func (d *Directory) probeAgain(now time.Time, p *probe) {
	if q, ok := d.inquiries.Get(p.target); ok {
		if p.purpose&forEvidence != 0 {
			q.tryAt = now.Add(d.cfg.ProbeTimeout)
		}
		q.asked, q.final = q.asked && p.purpose&forCommittee == 0, q.final && p.purpose&forFinal == 0
		q.wakeBy(now.Add(d.cfg.ProbeTimeout))
	}
	if p.purpose&forName != 0 {
		d.claimants.Delete(p.target)
	}
}

// watchDue probes random members without a link to this node: one per ProbeEvery, fewer in a calm
// cluster, and many in a sweep.
//
// A sweep must not cause the timeouts that it finds. Each probe costs two nodes a handshake, and on
// busy machines probes make other probes fail. So the number of concurrent probes of a sweep has a
// window, like the congestion window of TCP (RFC 5681). It grows with each quick result, also with
// a refused connection, and shrinks with each timeout.
func (d *Directory) watchDue(now time.Time, out *protocol.Out) {
	if !now.Before(d.probeAt) {
		d.probeAt = d.nextTick(now.Add(d.jitter(d.cfg.ProbeEvery)))
		d.probeTurns--
		if !d.isCalm(now) || d.probeTurns < 0 {
			d.probeTurns = d.rng.IntN(2 * protocol.CalmFactor)
			d.probeRandom(now, forWatch, out)
		}
		d.retryUnreached(now, out)
	}
	if !d.sweeping || now.Before(d.sweepAt) {
		return
	}
	d.sweepAt = now.Add(d.probePause())
	switch {
	case d.row >= d.cfg.SweepRow, d.isDisconnected(now):
		d.sweeping = false
	case d.watching() < d.window:
		d.sweeping = d.probeRandom(now, forWatch, out)
	}
}

// noteRefutation is called when an accused member has replied. In an overload, random probes then find slow members
// rather than dead ones. Each find costs three handshakes and several broadcasts, which make the next members slow.
// Peers still watch each other meanwhile.
func (d *Directory) noteRefutation(now time.Time, id peer.ID) {
	// A member that replies at once is not slow. Its accuser cannot reach it, as in a partial partition.
	// The limit does not grow with the round trips, because an overload lengthens them and would then hide itself.
	q, isOpen := d.inquiries.Get(id)
	if isPrompt := isOpen && now.Sub(q.accused) < lateBy; !isPrompt {
		d.meter.NoteSlow(now, id)
	}
	if d.Level().DefersChecks() {
		d.sweepAt = now.Add(d.probePause())
		d.probeAt = deadline.Later(d.probeAt, now.Add(d.jitter(d.cfg.ProbeEvery)))
	}
}

// isCalm reports whether each member probably has a peer that watches it. It loses them only if others go down. A
// new member may not exist at all, and random probes must find that out within doubtFor.
func (d *Directory) isCalm(now time.Time) bool {
	if now.Sub(d.growth.last) < doubtFor {
		return false
	}
	return now.Sub(deadline.Later(d.lastDown, d.inquiredAt)) >= d.cfg.RecentFor
}

// probePause returns the time between two probes of a sweep, or two tests of newcomers.
func (d *Directory) probePause() time.Duration {
	if d.Level().DefersChecks() {
		return d.cfg.ProbeTimeout * overload.StrainFactor
	}
	return d.cfg.SweepEvery
}

// resumeProbes shortens the probePause when a strain has ended. It grows with ProbeTimeout, so it could last minutes
// longer, and new members are not called meanwhile. A short rest remains, because other work resumes now too.
func (d *Directory) resumeProbes(now time.Time) {
	latest := now.Add(overload.StrainPause)
	d.sweepAt = deadline.Earliest(d.sweepAt, latest)
	if n := &d.newcomers; n.testAt.After(latest) {
		n.testAt = latest
	}
}

// watching returns the number of running probes of random members.
func (d *Directory) watching() (n int) {
	for _, p := range d.probes.All() {
		if p.purpose&forWatch != 0 {
			n++
		}
	}
	return n
}

// windowMax returns the number of concurrent probes if one starts per SweepEvery and all time out.
func (d *Directory) windowMax() int { return max(1, int(d.cfg.ProbeTimeout/d.cfg.SweepEvery)) }

// sweep starts a sweep.
func (d *Directory) sweep(now time.Time) {
	if !d.sweeping && !d.leaving && now.After(d.quietUntil) {
		d.sweeping, d.sweepAt, d.row, d.window = true, now, 0, 1
	}
}

// probeRandom probes a random living member without a link to this node, or a random newcomer. It returns false if there
// is none.
func (d *Directory) probeRandom(now time.Time, why purpose, out *protocol.Out) bool {
	if d.leaving || now.Before(d.quietUntil) {
		return false
	}
	n := d.records.Len()
	first, running := d.rng.IntN(n), false
	for i := range n {
		id, r := d.records.At((first + i) % n)
		if r == d.self || r.status != protocol.StatusAlive || d.inquiries.Has(id) || d.linkTo(id) != nil {
			continue
		}
		if why == forNewcomer && !r.isUntested(now) || why == forWatch && r.waits { // a member that waits is not called, so the others are more urgent
			continue
		}
		if d.probes.Has(id) {
			running = true
			continue
		}
		return d.probe(now, r.entry.Info(), why, out) || d.probes.Len() > 0
	}
	return running
}
