package rpc

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// disconnectFor is how long operators see a Disconnect. A job that has finished looks like a crash, and never returns.
const disconnectFor = time.Hour

// A Disconnect is a method whose last application closed its connection without unregistering it.
type Disconnect struct {
	Method string
	At     time.Time
}

// Disconnects returns the methods that have lacked an application since a disconnect in the last hour, latest first.
func (s *Service) Disconnects() []Disconnect {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disconnectsLocked()
}

func (s *Service) disconnectsLocked() (list []Disconnect) {
	maps.DeleteFunc(s.disconnects, func(_ string, at time.Time) bool { return time.Since(at) >= disconnectFor })
	for method, at := range s.disconnects {
		list = append(list, Disconnect{Method: method, At: at})
	}
	slices.SortFunc(list, func(a, b Disconnect) int { return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Method, b.Method)) })
	return list
}

// noteDisconnectLocked notes the methods of a detached application that no other one serves. It keeps as many as a node
// can serve, and drops the oldest.
func (s *Service) noteDisconnectLocked(methods []string) {
	if s.closed || s.instance.IsStopping() {
		return
	}
	now := time.Now()
	for _, method := range methods {
		if len(s.methods[method]) == 0 {
			s.disconnects[method] = now
		}
	}
	if len(s.disconnects) > protocol.MaxHandlers {
		list := s.disconnectsLocked()
		for _, old := range list[min(len(list), protocol.MaxHandlers):] {
			delete(s.disconnects, old.Method)
		}
	}
}
