package state

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Only a cluster with 0.16.0 needs this file.

// dropsFrom is the first protocol version whose nodes drop expired counters.
const dropsFrom = 10

// versions remembers whether a member list has a node of the previous release.
type versions struct {
	roster      *protocol.Roster
	hasPrevious bool
}

// mayDrop reports whether all members drop expired counters. A node of 0.16.0 keeps the counts, and would add them to
// the next counter with that key. That includes one that is down, because it can be on the other side of a partition,
// and one that a new node has not learned of yet.
func (s *States) mayDrop() bool {
	if s.Common.IsSyncing() && len(s.Common.links) > 0 {
		return false
	}
	if roster := s.members.Roster(); roster != s.versions.roster {
		s.versions = versions{roster, slices.ContainsFunc(roster.Members, func(m *protocol.Member) bool {
			hasEnded := m.Status == protocol.StatusLeft || m.Superseded
			return m.Entry.VersionMax < dropsFrom && !hasEnded
		})}
	}
	return !s.versions.hasPrevious
}
