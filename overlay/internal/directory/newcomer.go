package directory

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A hostile member can invent others: it creates keys, and signs entries with them. Only a failed connection shows that such a
// member does not exist. So each peer can introduce only a limited number of nodes at a time. If one of them does not respond
// soon after that, and this node has never received a message from it, it is doubtful: it is not called, it does not count as
// a missing member, and its record is deleted early. It is still kept for a time, because a member of the other side of a partition that
// began soon after the start looks the same, and its address is needed to repair the partition.
//
// A new member is called at once, because most of them exist. But if many appear within a minute, only the first few are. The
// others wait until this node has connected to some new members that it chooses at random. Each one that responds allows many
// others. So a thousand nodes that start together wait for three connections, and of a thousand invented ones only a few are called.
// A member that this node's own discovery lists needs no test, and does not count as one of the first few.

const (
	// introduceFor is the time to which Config.NewMax applies.
	introduceFor = 10 * time.Second
	// doubtFor is the time after which an introduced member certainly exists. By then, others have probed it about four times.
	doubtFor = 40 * time.Second
	// lateFor is the time within which a new node receives the records of members that were down before.
	lateFor = time.Minute

	// newFor is the time for which new members are counted together.
	newFor = time.Minute
	// newMin is the number of new members that are called at once, plus one for each newShare other members. Otherwise all
	// nodes of a large cluster would connect to a single new one.
	newMin   = 8
	newShare = 16
	// testGrowth multiplies this number for each new member that has responded, except for the first one. This ends with the first
	// member that does not respond, unless failWeight times as many have responded. A busy node has timeouts for other reasons,
	// so these have the weight 1. After testedFor without a response, the tests start again.
	testGrowth = 16
	failWeight = 3
	testedFor  = 15 * time.Second
)

// Reasons for which records with unknown nodes are ignored. They are labels of a metric.
const (
	WhyNotPeer    = "new_members_from_non_neighbor"
	WhyTooManyNew = "too_many_new_members"
)

// introductions counts the unknown nodes that peers have introduced since a time.
type introductions struct {
	since time.Time
	total int
	by    peer.Map[int]
}

// Introduce is called with the records in a message before the message is handled. If they have unknown nodes, it counts them.
// It returns why the message must be ignored, or an empty string. Other nodes repeat the records later. A new node has no
// limit until it has received the records of its first peer.
func (d *Directory) Introduce(now time.Time, by peer.ID, isPeer bool, records []protocol.Record) (refused string) {
	unknown := 0
	for i := range records {
		if e, t := records[i].Entry, records[i].Tombstone; e != nil && !d.isKnown(e.ID) || t != nil && !d.isKnown(t.ID) {
			unknown++
		}
	}
	if unknown == 0 || d.unpublished {
		return ""
	}
	if !isPeer {
		return WhyNotPeer
	}
	if l := d.linkTo(by); l != nil && now.Before(l.unlimitedUntil) {
		return ""
	}
	n := &d.introduced
	if now.Sub(n.since) >= introduceFor {
		*n = introductions{since: now}
	}
	count, _ := n.by.Get(by)
	if count >= d.cfg.NewMax/4 || n.total >= d.cfg.NewMax {
		return WhyTooManyNew
	}
	n.by.Put(by, count+unknown)
	n.total += unknown
	return ""
}

func (d *Directory) isKnown(id peer.ID) bool { return d.records.Has(id) || d.tombstones.Has(id) }

// forgetAfter returns the time for which the record of a doubtful member that is down is kept: an hour by default.
func (d *Directory) forgetAfter() time.Duration { return d.cfg.PurgeAfter / 24 }

// isDoubtful reports whether a member that does not respond may never have existed.
func (r *record) isDoubtful() bool {
	return !r.introduced.IsZero() && r.heard.IsZero() && (r.waits || r.status == protocol.StatusSuspect || r.status == protocol.StatusDown)
}

// Believe ends the doubt about members that are down. Then they count as missing, and their records stay.
func (d *Directory) Believe(now time.Time, ids []peer.ID, out *protocol.Out) {
	if !d.enter(now, out) {
		return
	}
	for _, id := range ids {
		if r, ok := d.records.Get(id); ok && !r.isLiving() && r.isDoubtful() {
			r.introduced, r.believed = time.Time{}, true
			d.changed(now, r)
		}
	}
	d.Check()
}

// doubt is called when a record was added. Until this node has published itself, it knows no other members, and cannot
// doubt any. The same holds for members that are down already when this node is new: it may receive their records late.
func (d *Directory) doubt(now time.Time, r *record) {
	if d.unpublished || !r.isLiving() && now.Sub(d.start) < lateFor {
		return
	}
	r.introduced = now
	if !r.isLiving() {
		return
	}
	if d.linkTo(r.id()) != nil {
		r.heard = now // Heard found no record for the messages that opened the link
		return
	}
	n := &d.newcomers
	if now.Sub(n.since) >= newFor {
		*n = newcomers{waiting: n.waiting, since: now, testAt: n.testAt}
	}
	if d.claimListedAddr(r) {
		return
	}
	// A source that is polled often lists a member only after it has joined.
	n.believed -= len(n.unlisted)
	n.unlisted = slices.DeleteFunc(n.unlisted, d.claimListedAddr)
	n.believed += len(n.unlisted)
	if n.believed < d.believable(now) {
		n.believed++
		if len(n.unlisted) < newMin {
			n.unlisted = append(n.unlisted, r)
		}
		return
	}
	r.waits = true
	n.waiting.Put(r.id(), r)
	n.testAt = cmp.Or(n.testAt, now)
}

// claimListedAddr reports whether discovery lists an address of a new member that no other member accounts for. A
// hostile node can invent many members with one address, so each address is good for one within newFor.
func (d *Directory) claimListedAddr(r *record) bool {
	n := &d.newcomers
	for _, addr := range r.entry.Addrs {
		if d.cfg.IsListed == nil || n.claimed[addr] || !d.cfg.IsListed(addr) || d.hasOtherMemberAt(addr, r) {
			continue
		}
		if n.claimed == nil {
			n.claimed = map[string]bool{}
		}
		n.claimed[addr] = true
		return true
	}
	return false
}

func (d *Directory) hasOtherMemberAt(addr string, except *record) bool {
	for _, r := range d.records.All() {
		if r != except && r.isLiving() && !r.waits && slices.Contains(r.entry.Addrs, addr) {
			return true
		}
	}
	return false
}

// newcomers has the new members that are not called yet, and what this node has found out about new members since a time.
type newcomers struct {
	waiting        peer.Map[*record]
	since          time.Time
	believed       int             // members that stopped waiting without a test
	unlisted       []*record       // up to newMin of them, which stop counting once discovery lists them
	passed, failed int             // results of tests; see failWeight
	vouches        peer.Map[int]   // by author: members that stopped waiting because of its opinion
	claimed        map[string]bool // see claimListedAddr
	passedAt       time.Time       // the last test that passed
	testAt         time.Time       // the next test; zero: none
}

// believable returns the number of new members that need no test.
func (d *Directory) believable(now time.Time) int {
	n := &d.newcomers
	most := newMin + (d.living-n.waiting.Len())/newShare
	if now.Sub(n.passedAt) >= testedFor {
		n.passed = 0
	}
	for i := 1; i < min(n.passed, 4) && n.passed >= n.failed; i++ {
		most *= testGrowth
	}
	return most
}

// vouch is called when a record has changed. If tests fail, other nodes probably do not call a new member either. So its first peers publish
// that it responds, with the same opinion that denies an accusation. The opinion of a new member has no effect, and that of another one
// only for a few members, because a hostile node can publish it too.
func (d *Directory) vouch(now time.Time, r *record, out *protocol.Out) {
	n := &d.newcomers
	if n.waiting.Len() == 0 || r.isInGrace() {
		return
	}
	if !r.waits {
		if n.failed > 0 && now.Sub(r.introduced) < newFor && d.linkTo(r.id()) != nil {
			r.introduced = time.Time{}
			d.addOpinion(now, r, false)
			d.publish(r, out) // before the next version of the entry
		}
		return
	}
	for _, o := range r.opinions {
		author, known := d.records.Get(o.Author)
		if count, _ := n.vouches.Get(o.Author); !o.Accuse && known && !author.isUntested(now) && count < newMin {
			n.vouches.Put(o.Author, count+1)
			d.endWait(r)
			d.changed(now, r)
			return
		}
	}
}

func (d *Directory) endWait(r *record) {
	if r.waits {
		r.waits = false
		d.newcomers.waiting.Delete(r.id())
	}
}

// isUntested reports whether a test can use this member.
func (r *record) isUntested(now time.Time) bool {
	return r.heard.IsZero() && (r.waits || now.Sub(r.introduced) < newFor)
}

// testDue connects to a random new member if others wait for the result.
func (d *Directory) testDue(now time.Time, out *protocol.Out) {
	n := &d.newcomers
	if !deadline.Due(now, n.testAt) {
		return
	}
	n.testAt = time.Time{}
	if n.waiting.Len() == 0 {
		return
	}
	n.testAt = now.Add(d.probePause())
	if d.findProbe(func(p *probe) bool { return p.purpose&forNewcomer != 0 }) == nil {
		d.probeRandom(now, forNewcomer, out)
	}
}

// tested is called when a test has ended. If no test has failed, the waiting members probably exist, so the next test follows at once.
func (d *Directory) tested(now time.Time, passed, certain bool) {
	n := &d.newcomers
	switch {
	case passed:
		n.passed, n.passedAt = n.passed+1, now
	case certain:
		n.failed += failWeight
	default:
		n.failed++
	}
	for most := d.believable(now); passed && n.passed > 1 && n.waiting.Len() > 0 && n.believed < most; n.believed++ {
		_, r := n.waiting.At(d.rng.IntN(n.waiting.Len()))
		d.endWait(r)
		d.changed(now, r)
	}
	if n.waiting.Len() > 0 && n.failed == 0 {
		n.testAt = now
	} else if n.waiting.Len() > 0 && passed { // a strained node pauses only after a failure
		n.testAt = deadline.Earliest(n.testAt, now.Add(d.cfg.SweepEvery))
	}
}
