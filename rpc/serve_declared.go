package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A handler can declare that every application of its node needs each request, see Register.for_all_applications. Only
// this node knows that, so it works for callers of any release.

// declarations has the declared methods. Service.mu guards it.
type declarations struct {
	by map[string][]*App // the applications that declare a method

	// Any member can configure recoveries, so these maps are valid only for one roster.
	roster     *protocol.Roster
	recoveries map[string]string
	methods    map[string]bool // the declared methods and their recoveries
}

// replace changes the methods that an application declares.
func (d *declarations) replace(a *App, old, methods []string) {
	updateIndex(d.by, a, old, methods)
	d.roster = nil
}

// isDeclaredLocked reports whether a method is served, and each of its requests must reach every application.
func (s *Service) isDeclaredLocked(method string) bool {
	d := &s.declared
	if len(d.by) == 0 {
		return false
	}
	s.readRecoveriesLocked()
	// A route is one application, whose callers expect its HTTP response and not a list.
	return d.methods[method] && slices.ContainsFunc(s.methods[method], func(a *App) bool { return !a.own })
}

// withRecoveries returns the methods, their recoveries, and the recoveries of those.
func withRecoveries(methods []string, recoveries map[string]string) map[string]bool {
	all := map[string]bool{}
	for _, method := range methods {
		for ; method != "" && !all[method]; method = recoveries[method] {
			all[method] = true
		}
	}
	return all
}

// recoveriesLocked returns the recovery of each method that has one.
func (s *Service) recoveriesLocked() map[string]string {
	s.readRecoveriesLocked()
	return s.declared.recoveries
}

func (s *Service) readRecoveriesLocked() {
	d := &s.declared
	roster := s.mesh.Roster()
	if roster == d.roster {
		return
	}
	d.roster = roster
	if s.cfg.Reporter != nil {
		d.recoveries = s.cfg.Reporter.Recoveries(roster)
	}
	d.methods = withRecoveries(sortedKeys(d.by), d.recoveries)
}
