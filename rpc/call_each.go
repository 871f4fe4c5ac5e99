package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
)

// addressAll makes an abcast to a method reach every application that serves it.
func (s *Service) addressAll(o *order) {
	r := &o.call.Request
	o.plan.IsForAll = true
	switch {
	case r.Mode == protocol.ModeCall, !o.plan.IsOneWay && s.hasMemberWithoutEach(r.Method):
		// An older sidecar reaches all applications only in a call. It would confirm a message that one has received.
		r.Mode = protocol.ModeCall
		o.set(applicationsKey, "all")
	default:
		o.set(eachKey, "1")
		if !s.hasWarnedOfEach.Load() && s.hasMemberWithoutEach(r.Method) && !s.hasWarnedOfEach.Swap(true) {
			s.cfg.Log.Warn("an abcast for all applications reaches only one on sidecars older than 0.8.0; upgrade them, or "+
				"request a confirmation", "method", r.Method)
		}
	}
}

// hasMemberWithoutEach reports whether a living member serves a method, and ignores eachKey.
func (s *Service) hasMemberWithoutEach(method string) bool {
	return slices.ContainsFunc(s.mesh.Roster().Members, func(m *protocol.Member) bool {
		return m.Entry.VersionMax < protocol.VersionEach && m.TakesPart() &&
			(api.BuiltIn(method) || slices.Contains(m.Entry.Handlers, method))
	})
}
