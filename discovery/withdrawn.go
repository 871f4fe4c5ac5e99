package discovery

import (
	"slices"
	"time"
)

// Withdrawn reports whether the sources show that there is no node at these addresses any more: no source lists one of them, and either
// one has listed it before, or a source that lists all nodes has all live members. A node that is reported as terminating counts as not
// listed. A source of seeds also drops nodes that go on, so it counts only if no member has lived there since.
//
// This is no proof that the node has stopped. A source with health checks also withdraws the other side of a partition.
func (m *Manager) Withdrawn(addrs []string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.registry.withdrawn(addrs)
}

// Knows reports whether a source lists one of these addresses, or has listed it. The cache file does not count.
func (m *Manager) Knows(addrs []string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(addrs, m.registry.knows)
}

func (r *registry) knows(addr string) bool {
	addr, err := ParseAddr(addr)
	if err != nil {
		return false
	}
	for _, rec := range r.byAddr[addr] {
		if slices.ContainsFunc(rec.listings, func(l *listing) bool { return !r.sources[l.source].isCache }) {
			return true
		}
	}
	_, wasListed := r.dropped[addr]
	return wasListed
}

// Vacancy is a candidate whose member has left or is down, while a source still lists it as usable. A new process may start there.
// The same holds for each address of a list that has lost its seeds, see [Manager.RefreshLostSeeds].
type Vacancy struct {
	Addrs   []string
	DialErr error // of the last connection
}

// Vacancies returns the vacancies in no particular order.
func (m *Manager) Vacancies() []Vacancy {
	m.mu.Lock()
	defer m.mu.Unlock()
	var found []Vacancy
	r, now := m.registry, time.Now()
	lost := r.lostSeeds(now)
	for _, rec := range r.sorted {
		mayStart := rec.ended != notEnded || slices.ContainsFunc(lost, rec.isFrom)
		if !mayStart || !r.listed(rec) || r.alive(rec, now) || r.isSelf(rec, now) {
			continue
		}
		if c := rec.candidate(); c.Terminating != Yes && c.Serving != No {
			found = append(found, Vacancy{slices.Clone(rec.addrs()), rec.dialErr})
		}
	}
	return found
}

func (r *registry) withdrawn(addrs []string) bool {
	before := false
	for _, a := range addrs {
		a, err := ParseAddr(a)
		if err != nil {
			return false
		}
		before = before || r.dropped[a].byComplete || r.dropped[a].followsEnd
		for _, rec := range r.byAddr[a] {
			for _, l := range rec.listings {
				if r.sources[l.source].isCache {
					continue
				}
				if r.has(l, a) && l.cand.Terminating != Yes {
					return false
				}
				before = before || r.sources[l.source].listsAll() || l.followsEnd || l.cand.Terminating == Yes
			}
		}
	}
	return before || (len(addrs) > 0 && r.hasAllMembers())
}

// HasAllMembers reports whether a source that should list all nodes works, and lists this node and all live members.
func (m *Manager) HasAllMembers() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.registry.hasAllMembers()
}

func (r *registry) hasAllMembers() bool {
	for source := range r.sources {
		if r.listsAllMembers(source) {
			return true
		}
	}
	return false
}

// has reports whether a node may run at an address, according to a listing.
func (r *registry) has(l *listing, addr string) bool {
	return l != nil && r.mayRun(l) && slices.Contains(l.cand.Addrs, addr)
}

// listsAllMembers reports whether a source should list all nodes, works, and has the advertised addresses of all live members.
func (r *registry) listsAllMembers(source int) bool {
	listed := func(addrs []string) bool {
		return slices.ContainsFunc(addrs, func(a string) bool {
			return slices.ContainsFunc(r.byAddr[a], func(rec *record) bool { return r.has(rec.by(source), a) })
		})
	}
	if s := r.sources[source]; s.selfOptional || !s.failingSince.IsZero() || !listed(r.cfg.SelfAddrs) {
		return false
	}
	for _, addrs := range r.members {
		if !listed(addrs) {
			return false
		}
	}
	return true
}

// dropped is what remains of the listings of an address.
type dropped struct {
	byComplete bool // a complete list had it
	isDown     bool // and its member is down
	followsEnd bool // see listing
}

// drop remembers an address whose last record no longer has it. At the limit, it forgets all others.
func (r *registry) drop(addr string, rec *record) {
	if r.sources[rec.listings[0].source].isCache { // the last source, so no other one has listed it
		return
	}
	if len(r.dropped) >= r.cfg.CandidatesMax {
		clear(r.dropped)
	}
	var d dropped
	for _, l := range rec.listings {
		if s := r.sources[l.source]; !s.isCache {
			d.byComplete = d.byComplete || s.listsAll()
			d.followsEnd = d.followsEnd || l.followsEnd
		}
	}
	d.isDown = d.byComplete && rec.ended == wentDown
	r.dropped[addr] = d
}
