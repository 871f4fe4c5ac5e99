package rpc

import (
	"maps"

	"github.com/starlingmesh/starling/rpc/delivery"
)

// A one-way request that was accepted is carried out, or it is counted here. The next request for its method reports
// the number, also to an application that connects later.

// missedMax limits the methods with such a number. Beyond it, only those that are served now keep theirs.
const missedMax = 4096

// missLocked counts one-way requests for a method that no application of this node will receive. isForAll means that
// they were for all applications, or may have been.
func (s *Service) missLocked(method string, count uint64, isForAll bool) {
	s.countMissedLocked(method, count)
	if count > 0 {
		s.reportMissedLocked(method, isForAll)
	}
}

// loseLocked counts messages that have not arrived at this node, so that their options are unknown.
func (s *Service) loseLocked(method string, l delivery.Lost) {
	if l.IsFollowed && s.cfg.Reporter != nil && s.cfg.Reporter.Repeats(method) {
		return // their sender repeats them
	}
	// A sender that follows its messages asks for the recovery of all applications itself, if that is due.
	s.missLocked(method, l.Count, !l.IsFollowed)
}

func (s *Service) reportMissedLocked(method string, isForAll bool) {
	if s.cfg.Reporter != nil {
		s.cfg.Reporter.Missed(method, isForAll)
	}
}

func (s *Service) countMissedLocked(method string, count uint64) {
	if _, isKnown := s.missed[method]; !isKnown && len(s.missed) >= missedMax {
		maps.DeleteFunc(s.missed, func(method string, _ uint32) bool { return len(s.methods[method]) == 0 })
	}
	s.missed[method] = gapOf(uint64(s.missed[method]) + count)
}

// missBroadcastLocked is miss for messages to all nodes. They are not meant for a node that has never had the method.
func (s *Service) missBroadcastLocked(method string, count uint64, isForAll bool) {
	if _, isKnown := s.missed[method]; isKnown {
		s.missLocked(method, count, isForAll)
	}
}

// Missed returns the numbers that no request has reported yet, by method; see Config.Missed. sent is the number of
// casts to other nodes that were lost, and of which these do not know.
func (s *Service) Missed() (missed map[string]uint32, sent int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	missed = maps.Clone(s.missed)
	maps.DeleteFunc(missed, func(_ string, count uint32) bool { return count == 0 })
	return missed, s.courier.unreported()
}
