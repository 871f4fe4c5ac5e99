package discovery

import (
	"slices"
	"strings"
	"time"
)

// This file decides what the reports of the sources mean for a candidate. Calls, the majority and the join all read
// the result, in an Inventory or a Snapshot.

// presence is the place of a candidate in the results of a source. A higher value is better evidence of a node.
type presence uint8

const (
	// remembered: the newest whole result lacks it. It is only a contact to try.
	remembered presence = iota
	// sampledOut: the newest whole result lacks it, but the results are known to be samples. Its node may be running.
	sampledOut
	// inPart: a partial result has had it, such as a list of seeds.
	inPart
	// inWhole: the newest whole result has it.
	inWhole
)

// An absence is a period in which the results lack a candidate.
type absence struct {
	rec    *record
	member string // the one that had the address when it began, or empty
	// isReuse means that the address has returned with another member, as when Docker gives it to a new container.
	isReuse bool
}

// dropListing notes that the source no longer has the candidate.
func (r *registry) dropListing(at time.Time, l *listing) {
	if l.presence != remembered {
		l.presence = remembered
		l.droppedAt = at
		l.followsEnd = !r.sources[l.source].dropsRunning && !r.alive(r.records[l.cand.Key], at)
	}
}

func vouchFor(source int, records map[string]*record) {
	for _, rec := range records {
		l := rec.by(source)
		l.presence = inWhole
		l.absence = nil
	}
}

// noteAbsent begins the absence of each candidate that a whole result lacks.
func (r *registry) noteAbsent(now time.Time, source int, seen map[string]*record) {
	for _, rec := range r.sorted {
		if l := rec.by(source); l != nil && l.absence == nil && seen[rec.key] == nil {
			l.absence = &absence{rec: rec, member: r.memberOf(rec, now)}
		}
	}
}

// observeSample handles a whole result that may have only some nodes. It withdraws none, so they stay contacts.
func (r *registry) observeSample(now time.Time, source int, seen map[string]*record, sample *Partial) {
	isProven := !sample.Unproven
	r.sources[source].suspicion = suspicion{} // the suspicious result was not repeated
	r.noteAbsent(now, source, seen)
	isRefuted := r.returnsAreReuses(now, source, seen) && !sample.Truncated && !sample.Declared
	r.sources[source].isPartial = isProven && !isRefuted
	for _, rec := range r.sorted {
		switch l := rec.by(source); {
		case l == nil || !l.withdrawn.IsZero() || seen[rec.key] != nil:
		case isProven && !isRefuted:
			l.presence = sampledOut
		case isProven, l.presence != sampledOut:
			r.dropListing(now, l)
		}
	}
	vouchFor(source, seen)
}

// returnsAreReuses reports whether the addresses that returned last have all got new members. A strategy takes a
// return for the proof of samples, because it knows no members. A new member can also appear after its address.
func (r *registry) returnsAreReuses(now time.Time, source int, seen map[string]*record) bool {
	s := r.sources[source]
	var returns []*absence
	for _, rec := range seen {
		if a := rec.by(source).absence; a != nil {
			returns = append(returns, a)
		}
	}
	if len(returns) > 0 {
		s.returns = returns
	}
	all := len(s.returns) > 0
	for _, a := range s.returns {
		if member := r.memberOf(a.rec, now); member != "" && member != a.member {
			a.isReuse = true
		}
		all = all && a.isReuse
	}
	return all
}

// isListed reports whether a source lists a candidate now. The cache file does not count.
func (r *registry) isListed(l *listing) bool {
	return l.presence >= inPart && !r.sources[l.source].isCache
}

// mayRun reports whether a source lists a candidate, or its absence from the results proves nothing.
func (r *registry) mayRun(l *listing) bool {
	s := r.sources[l.source]
	return !s.isCache && (l.presence >= sampledOut || s.removal == RemoveNever)
}

func (r *registry) listed(rec *record) bool { return slices.ContainsFunc(rec.listings, r.isListed) }

func (r *registry) counts(rec *record) bool { return slices.ContainsFunc(rec.listings, r.mayRun) }

// secondAddresses returns the candidates that are no further nodes although no member is known there. A host name can
// have an address of each IP version for a node, and the network can carry only one of them.
func (r *registry) secondAddresses(now time.Time) map[*record]bool {
	type versions struct{ own, other []*record }
	byName := map[string]versions{}
	ownIsV6 := len(r.cfg.SelfAddrs) > 0 && isV6(r.cfg.SelfAddrs[0])
	for _, rec := range r.sorted {
		c := rec.candidate()
		if c.Host == "" || c.Key != c.Addrs[0] || !r.counts(rec) { // other candidates have all addresses of their node
			continue
		}
		name := c.Host + c.Key[strings.LastIndexByte(c.Key, ':'):]
		v := byName[name]
		if isV6(c.Key) == ownIsV6 {
			v.own = append(v.own, rec)
		} else {
			v.other = append(v.other, rec)
		}
		byName[name] = v
	}
	second := map[*record]bool{}
	for _, v := range byName {
		for _, rec := range r.pair(v.own, v.other, now) {
			second[rec] = true
		}
	}
	return second
}

// pair returns the addresses of the other IP version that have no member, at most one for each node of the own version.
func (r *registry) pair(own, other []*record, now time.Time) (second []*record) {
	if len(other) == 0 {
		return nil
	}
	inOwn := map[string]bool{}
	for _, rec := range own {
		inOwn[r.memberOf(rec, now)] = true
	}
	unpaired := len(own)
	for _, rec := range other {
		switch member := r.memberOf(rec, now); {
		case member == "":
			second = append(second, rec)
		case inOwn[member]:
			unpaired--
		default: // this member has only the other version, so the versions stand for different nodes
			return nil
		}
	}
	return second[:min(len(second), max(unpaired, 0))]
}

// memberOf returns the live member at an address of a candidate, which can be this node, or an empty string.
func (r *registry) memberOf(rec *record, now time.Time) string {
	switch {
	case r.alive(rec, now):
		return r.nodeOf(rec, now)
	case r.isSelf(rec, now), r.ledBack(rec, now):
		return r.cfg.Self
	default:
		return ""
	}
}

func isV6(addr string) bool { return strings.HasPrefix(addr, "[") }
