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

	// methods also has their recoveries. Any member can configure those, so it is valid only for one roster.
	methods map[string]bool
	roster  *protocol.Roster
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
	if roster := s.mesh.Roster(); roster != d.roster {
		d.roster = roster
		d.methods = withRecoveries(sortedKeys(d.by), s.recoveriesLocked(roster))
	}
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

// recoveredByLocked returns the sorted methods that have this recovery.
func (s *Service) recoveredByLocked(recovery string) []string {
	recoveries := s.recoveriesLocked(s.mesh.Roster())
	return slices.DeleteFunc(sortedKeys(recoveries), func(method string) bool { return recoveries[method] != recovery })
}

func (s *Service) recoveriesLocked(roster *protocol.Roster) map[string]string {
	if s.cfg.Reporter == nil {
		return nil
	}
	return s.cfg.Reporter.Recoveries(roster)
}
