package instances

import (
	"sync"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Stops remembers when this node learned that members stop and want to return. It has at most one entry for each
// member. The zero value is empty, and its methods are safe for concurrent use.
type Stops struct {
	mu sync.Mutex
	at map[peer.ID]time.Time
}

// Note takes the changes that have led to a member list.
func (s *Stops) Note(now time.Time, roster *protocol.Roster, changes []protocol.MemberChange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at = map[peer.ID]time.Time{}
	}
	for _, c := range changes {
		if id := c.Member.Entry.ID; announcesReturn(c.Member) && s.at[id].IsZero() {
			s.at[id] = now
		}
	}
	for id := range s.at {
		if m := roster.Get(id); m == nil || !isInTime(now, m) {
			delete(s.at, id)
		}
	}
}

// announcedAt returns now for an announcement that Note has not got yet.
func (s *Stops) announcedAt(now time.Time, m *protocol.Member) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, exists := s.at[m.Entry.ID]; exists {
		return at
	}
	return now
}
