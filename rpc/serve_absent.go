package rpc

import (
	"context"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// absences has the times at which methods lost their last application, so that callers can wait for one that restarts,
// and not for one that is dead. Service.mu guards it. The zero value has none.
type absences struct {
	byMethod map[string]time.Time // at most protocol.MaxHandlers; beyond that, all are forgotten
	last     time.Time            // of any method
	// registeredAt is when an application last added a method.
	registeredAt time.Time
	// listenedAt is when refuseAfterLookLocked last found the port of a route open.
	listenedAt time.Time
}

// noteAbsencesLocked takes the old and the new methods of an application.
func (s *Service) noteAbsencesLocked(old, methods []string) {
	a := &s.absences
	if len(except(methods, old)) > 0 {
		a.registeredAt = time.Now()
	}
	for _, method := range except(old, methods) {
		if len(s.methods[method]) > 0 {
			continue
		}
		if a.byMethod == nil || len(a.byMethod) >= protocol.MaxHandlers {
			a.byMethod = map[string]time.Time{}
		}
		a.last = time.Now()
		a.byMethod[method] = a.last
	}
}

// awayForLocked returns protocol.Result.AwayFor for a method that no application serves. It is zero if other methods
// are served and this one never was, because then its name is usually misspelled.
func (s *Service) awayForLocked(method string) time.Duration {
	since, wasServed := s.absences.byMethod[method]
	isRecovering := func(a *App) bool { return a.startup.isRecovering }
	switch {
	case len(s.methods) == 0:
		since = deadline.Later(s.absences.last, s.started.Add(s.instance.UndrainedAfter()))
	case time.Since(s.absences.registeredAt) < restart.Notice, slices.ContainsFunc(s.apps, isRecovering):
		since = time.Now() // the Go library registers one method after the other
	case !wasServed:
		return 0
	}
	return max(time.Since(since), time.Millisecond)
}

// refuseAfterLookLocked takes the refusal of a drained node for a method that only a route serves, and reports whether
// it did.
//
// A drained instance counts until its application has gone. A route stays registered after that, and gets no more
// requests that would show its closed port. So the node connects to it, at most once a second while it is open.
func (s *Service) refuseAfterLookLocked(id protocol.CallID, method string, refusal protocol.Result) bool {
	isRoute := len(s.methods[method]) == 1 && s.methods[method][0].own
	if !isRoute || s.cfg.Listens == nil || time.Since(s.absences.listenedAt) < restart.RetryMax {
		return false
	}
	s.cfg.Panics.Go(&s.waiting, func() {
		listens := s.cfg.Listens(context.Background(), []string{method}) // it has a timeout
		s.mu.Lock()
		defer s.mu.Unlock()
		s.explainResultLocked(&refusal, instances.NoLook)
		if listens {
			s.absences.listenedAt = time.Now()
		} else {
			refusal.Condition.App = protocol.AppGone
			refusal.Reason += protocol.WordsExited
		}
		s.submitResultLocked(id, refusal)
	})
	return true
}
