package discovery

import (
	"fmt"
	"time"
)

const (
	// confirmations is how often a source must repeat a suspicious result.
	confirmations = 3
	// suspiciousFrom is the minimum number of live members in a result for which the loss of more than half is suspicious.
	suspiciousFrom = 4
)

// suspicion is a suspicious result that has not been confirmed yet.
type suspicion struct {
	why       string // empty: there is none
	held      int    // candidates that are missing from the result
	since     time.Time
	last      time.Time // last confirmation
	confirmed int
	queryAt   time.Time // when to query the source again; zero without a suspicion
}

// withdrawMissing withdraws the candidates that are missing from a complete result. If the result is suspicious, it does so only
// after the source has confirmed it.
func (r *registry) withdrawMissing(now time.Time, source int, seen map[string]*record) {
	s := r.sources[source]
	var missing []*listing
	var alive, aliveMissing int
	for _, rec := range r.sorted {
		l := rec.by(source)
		if l == nil || !l.withdrawn.IsZero() {
			continue
		}
		isAlive := r.alive(rec, now)
		if isAlive {
			alive++
		}
		if seen[rec.key] != nil {
			continue
		}
		missing = append(missing, l)
		if isAlive {
			aliveMissing++
		}
	}
	at := now
	switch {
	case len(missing) == 0:
		s.suspicion = suspicion{}
		return
	case len(seen) == 0:
		s.suspicion.why = "the source suddenly returned an empty list"
	case alive >= suspiciousFrom && 2*aliveMissing > alive:
		s.suspicion.why = fmt.Sprintf("%d of %d live members suddenly disappeared from the list", aliveMissing, alive)
	default:
		s.suspicion = suspicion{}
	}
	if s.suspicion.why != "" {
		s.suspicion.held = len(missing)
		if !s.suspicion.confirm(now, r.cfg.Grace) {
			return
		}
		at = s.suspicion.since // the confirmation took the grace period
		s.suspicion = suspicion{}
	}
	for _, l := range missing {
		r.withdraw(at, l)
	}
}

func (r *registry) withdraw(at time.Time, l *listing) {
	if l == nil {
		return
	}
	r.dropListing(at, l)
	if l.withdrawn.IsZero() && r.sources[l.source].removal != RemoveNever {
		l.withdrawn = at
	}
}

// confirm counts a repeated result and reports whether the result counts now. Results in quick succession count as one.
func (s *suspicion) confirm(now time.Time, grace time.Duration) bool {
	if s.since.IsZero() {
		s.since, s.last, s.queryAt = now, now, now.Add(grace/(confirmations+1))
		return false
	}
	if now.Sub(s.last) >= grace/(2*confirmations) {
		s.confirmed++
		s.last = now
	}
	return s.confirmed >= confirmations && now.Sub(s.since) >= grace
}
