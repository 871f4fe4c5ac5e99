package discovery

import (
	"maps"
	"net"
	"slices"
	"time"
)

// An operator writes a fixed list, so removing an entry is a statement about its node, even if other nodes exist. A
// name that resolves to another address states nothing. This file distinguishes the two.

// removalsMax is the number of edits that are remembered for a list. One more replaces the oldest.
const removalsMax = 64

// Removed has the entries that one edit has taken from a list with [Source.Fixed], as they were listed last.
type Removed struct {
	At    time.Time
	Items []Item
	Hosts []ListedHost // sorted by name
}

// observeFixed handles the present entries of a fixed list.
func (r *registry) observeFixed(now time.Time, source int, seen map[string]*record, hosts []HostEntry) {
	s, removed := r.sources[source], Removed{At: now}
	before := s.hosts
	s.noteHosts(now, hosts, r.cfg.CandidatesMax)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if _, stays := s.hosts[name]; !stays {
			removed.Hosts = append(removed.Hosts, before[name])
		}
	}
	s.health.Entries = len(s.hosts)
	hasNew := false
	for name := range s.hosts {
		_, wasListed := before[name]
		hasNew = hasNew || !wasListed
	}
	for _, rec := range r.sorted {
		switch l := rec.by(source); {
		case l == nil:
		case seen[rec.key] != nil:
			if l.cand.Host == "" {
				s.health.Entries++
				hasNew = hasNew || l.since.Equal(now)
			}
		case s.hasNameOf(l.cand):
			l.presence = min(l.presence, inPart) // it stays a contact until it expires
		default:
			if l.presence == inWhole {
				removed.Items = append(removed.Items, Item{Candidate: l.cand, Listed: true, Reached: rec.reached})
			}
			r.withdraw(now, l)
		}
	}
	vouchFor(source, seen)
	// A seed that is unreachable gets a new address, and the operator corrects its entry. That looks like a removal, but
	// its application goes on. Among expected contacts, the new entry itself fails calls until the seed is back.
	mayHaveMoved := hasNew && !s.requiresHosts
	if len(removed.Items)+len(removed.Hosts) > 0 && !mayHaveMoved {
		s.removals = append(s.removals[max(len(s.removals)+1-removalsMax, 0):], removed)
	}
}

// hasNameOf reports whether the source lists the host name from which a candidate was resolved.
func (s *sourceState) hasNameOf(c Candidate) bool {
	_, port, _ := net.SplitHostPort(c.Key) // the key of a resolved name is its address
	_, exists := s.hosts[net.JoinHostPort(c.Host, port)]
	return exists
}
