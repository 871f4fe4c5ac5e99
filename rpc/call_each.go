package rpc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// addressAll makes an abcast to a method reach every application that serves it.
func (s *Service) addressAll(o *order) {
	r := &o.call.Request
	o.all = true
	switch {
	case r.Mode == protocol.ModeCall, !o.oneWay && s.hasMemberWithoutEach(r.Method):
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
	roster := s.mesh.Roster()
	own := versionOf(roster.Get(roster.Self))
	return slices.ContainsFunc(roster.Members, func(m *protocol.Member) bool {
		return m.TakesPart() && versionOf(m) != own && hasMethod(m, method) && !knowsEach(versionOf(m))
	})
}

// versionOf returns the version of the sidecar of a member, which can be nil.
func versionOf(m *protocol.Member) string {
	if m == nil {
		return ""
	}
	version, _ := m.Entry.Tag(protocol.TagProgram)
	return version
}

// knowsEach reports whether a version is 0.8.0 or later. One in another format counts as older.
func knowsEach(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d", &major, &minor)
	return err == nil && (major > 0 || minor >= 8)
}
