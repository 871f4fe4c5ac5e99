package directory

import (
	"math"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// fewMembers is the size of a cluster up to which a node without links can still accuse members on weak evidence.
const fewMembers = 3

// evidence is the result of all opinions about a member.
type evidence struct {
	weight      int       // 2 for each accuser, 1 if the accuser is not healthy
	mine        bool      // this node is an accuser
	deniedUntil time.Time // zero, or the end of a denial, which outweighs all accusers
}

// suspects reports whether the member is suspect. One healthy accuser is enough.
func (e *evidence) suspects() bool { return e.weight >= 2 && e.deniedUntil.IsZero() }

// accusers returns the names of the accusers, for people.
func (d *Directory) accusers(r *record) string {
	var names []string
	for _, o := range r.opinions {
		if !o.Accuse {
			continue
		}
		names = append(names, d.nameOf(o.Author))
	}
	return "reported down by " + strings.Join(names, ", ")
}

// nameOf returns the name of a node for people, or the beginning of its ID.
func (d *Directory) nameOf(id peer.ID) string {
	if r, known := d.records.Get(id); known {
		return r.entry.Name
	}
	return id.Short()
}

// weigh returns the result of the opinions whose authors are alive or suspect.
func (d *Directory) weigh(now time.Time, r *record) evidence {
	var e evidence
	for i := range r.opinions {
		o := &r.opinions[i]
		author, known := d.records.Get(o.Author)
		if !known || !author.isLiving() {
			continue
		}
		if !o.Accuse {
			if until := o.received.Add(d.cfg.DenyFor); now.Before(until) && until.After(e.deniedUntil) {
				e.deniedUntil = until
			}
			continue
		}
		e.weight += 2
		if o.HalfWeight {
			e.weight--
		}
		e.mine = e.mine || author == d.self
	}
	return e
}

// review updates the status of a member. It opens an inquiry if the member is accused, and
// declares it down if there are enough accusers.
func (d *Directory) review(now time.Time, r *record, out *protocol.Out) {
	d.updateStatus(now, r)
	if r == d.self || d.leaving || !r.isLiving() {
		return
	}
	e := d.weigh(now, r)
	if e.weight == 0 {
		if q, ok := d.inquiries.Get(r.id()); ok && !q.accused.IsZero() {
			q.clearAccusation()
			d.reconsider(now, q)
		}
		return
	}
	q := d.inquire(r)
	if q.accused.IsZero() || q.incarnation != r.entry.Incarnation || q.version != r.entry.Version {
		q.clearAccusation()
		q.accused, q.from, q.incarnation, q.version = now, now, r.entry.Incarnation, r.entry.Version
		q.wakeBy(now)
		if l := d.linkTo(r.id()); l != nil {
			d.ping(now, l, out) // its Pong denies the accusation
		}
	}
	if e.mine && e.deniedUntil.IsZero() && e.weight >= 2*d.accusersNeeded(now, q.strong) && d.mayAccuse(now, q.strong) &&
		!d.isUnsure(r) {
		d.declareDown(now, r, out)
	}
}

// accusersNeeded returns the number of accusers that declare a member down. Members that went down
// a short time ago count as missing accusers, because this node may be on the smaller side of a
// partition. With strong evidence they do not: the address of the member responds, so the network
// works. If a firewall refuses the connections instead, the node decides as in a cluster that
// never had the missing members, and the accused member returns as soon as any node reaches it.
func (d *Directory) accusersNeeded(now time.Time, strong bool) int {
	members := d.living
	if !strong {
		members = d.members(now)
	}
	return min(d.cfg.Committee, members-1)
}

// mayAccuse reports whether this node may accuse members and declare them down. It may not after
// a delay of its own event loop. Without any link it needs strong evidence, because the node
// itself is more likely to be disconnected.
func (d *Directory) mayAccuse(now time.Time, strong bool) bool {
	return !now.Before(d.quietUntil) && !d.leaving && (strong || !d.isDisconnected(now))
}

func (d *Directory) isDisconnected(now time.Time) bool {
	return len(d.links) == 0 && now.Sub(d.aloneSince) < d.cfg.AloneFor && d.members(now) > fewMembers
}

// accuse publishes that a member does not respond. It returns false if this node may not accuse
// members now.
func (d *Directory) accuse(now time.Time, q *inquiry, r *record, strong bool, out *protocol.Out) bool {
	if !d.mayAccuse(now, strong) {
		return false
	}
	if r.isInGrace() {
		d.endGrace(now, r)
		return true
	}
	q.strong = q.strong || strong
	e := d.weigh(now, r)
	if e.mine {
		return true
	}
	d.addOpinion(now, r, true)
	if e.weight == 0 {
		d.publish(r, out) // the first accusation does not wait for the next batch
	}
	d.review(now, r, out)
	return true
}

// deny publishes that an accused member has responded, unless another denial is valid for
// longer than until the next ping.
func (d *Directory) deny(now time.Time, r *record, out *protocol.Out) {
	e := d.weigh(now, r)
	if e.weight == 0 || d.leaving || (!e.mine && e.deniedUntil.After(now.Add(d.cfg.PingEvery))) {
		return
	}
	d.addOpinion(now, r, false)
	d.publish(r, out) // it must be faster than other accusations
	d.review(now, r, out)
}

// addOpinion sets the opinion of this node about a member.
func (d *Directory) addOpinion(now time.Time, r *record, accuse bool) {
	d.counter++
	o := protocol.Opinion{
		Accused: r.id(), Incarnation: r.entry.Incarnation, Version: r.entry.Version, Author: d.self.id(),
		Counter: d.counter, Accuse: accuse, HalfWeight: accuse && d.Level().DoubtsItself(),
	}
	d.cfg.Sign(&o)
	r.putOpinion(now, o)
	r.limitOpinions()
	d.changed(now, r)
	d.publishSoon(now, r)
}

// declareDown publishes that this incarnation of a member is down. The member can return only
// with its next incarnation.
func (d *Directory) declareDown(now time.Time, r *record, out *protocol.Out) {
	d.graces.Delete(r.id())
	r.downProof = d.newTombstone(r.entry, r.entry.Incarnation).Proof
	r.down, r.opinions = r.entry.Incarnation, nil
	d.changed(now, r)
	d.updateStatus(now, r)
	d.publish(r, out)
}

// suspicionTimeout returns the time after which an accuser declares a member down without a full
// committee. It decreases from SuspectMax to SuspectMin with the logarithm of the number of other
// accusers (Lifeguard, section IV-B).
func (d *Directory) suspicionTimeout(e evidence) time.Duration {
	want := max(1, d.cfg.Committee-1)
	confirmed := min(want, max(0, e.weight/2-1))
	span := float64(d.cfg.SuspectMax - d.cfg.SuspectMin)
	return d.cfg.SuspectMax - time.Duration(span*math.Log(float64(confirmed+1))/math.Log(float64(want+1)))
}

// inCommittee reports whether this node is one of the first n living members that must probe an
// accused member. All nodes compute the same order.
func (d *Directory) inCommittee(accused *record, n int) bool {
	rank := func(r *record) uint64 { return hashRank(accused.id(), accused.entry.Incarnation, r.id()) }
	mine := rank(d.self)
	before := 0
	for _, r := range d.records.All() {
		if r != accused && r != d.self && r.status == protocol.StatusAlive && !r.waits && rank(r) <= mine {
			if before++; before >= n {
				return false
			}
		}
	}
	return true
}
