package discovery

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
)

// A machine that replaces the only seed knows no other node, so it takes itself for the whole cluster until a member
// finds it. It has the host name of the old one, but often another address.

// RefreshLostSeeds queries the lists of seeds that have lately lost their last member, if they have host names.
func (m *Manager) RefreshLostSeeds() {
	m.mu.Lock()
	lost := m.registry.lostSeeds(time.Now())
	m.mu.Unlock()
	for _, source := range lost {
		if !m.sources[source].Costly {
			m.query(source)
		}
	}
}

// lostSeeds returns the numbers of those sources.
func (r *registry) lostSeeds(now time.Time) (sources []int) {
	for n, s := range r.sources {
		if s.selfOptional && r.hasLostSeeds(now, n) {
			sources = append(sources, n)
		}
	}
	return sources
}

func (r *registry) hasLostSeeds(now time.Time, source int) bool {
	hasEnded := false
	for _, rec := range r.sorted {
		switch {
		case !rec.isFrom(source):
		case r.alive(rec, now), r.isSelf(rec, now): // a replacement finds that seed by itself
			return false
		case rec.ended != notEnded && now.Sub(rec.endedAt) < restart.ExpectedBack && rec.candidate().Host != "":
			hasEnded = true
		}
	}
	return hasEnded
}

func (rec *record) isFrom(source int) bool {
	return slices.ContainsFunc(rec.listings, func(l *listing) bool { return l.source == source })
}
