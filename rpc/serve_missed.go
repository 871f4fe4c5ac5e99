package rpc

import (
	"maps"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/delivery"
)

// A one-way request that was accepted is carried out, or it is counted here. The next request for its method reports
// the number, also to an application that connects later. If the request was for each worker, each one that has lost
// it gets the number.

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
	s.missByAllLocked(method, l.Count, !l.IsFollowed)
}

// missByAllLocked is missLocked for requests that were for each worker, or may have been.
func (s *Service) missByAllLocked(method string, count uint64, isForAll bool) {
	s.countMissedByAllLocked(method, count)
	if count > 0 {
		s.reportMissedLocked(method, isForAll)
	}
}

// missRequestLocked counts a one-way request that has entered no queue.
func (s *Service) missRequestLocked(r *protocol.Request) {
	count := uint64(batch.Messages(r.Count))
	if isForEach(r) || wants(r, wantsEach) || s.isDeclaredLocked(r.Method) {
		s.missByAllLocked(r.Method, count, isForEach(r))
	} else {
		s.missLocked(r.Method, count, false)
	}
}

// missTaskLocked counts some messages of a one-way task.
func (s *Service) missTaskLocked(t *task, messages int) {
	s.countTaskMissedLocked(t, messages)
	s.reportMissedLocked(t.method, t.isForAll)
}

func (s *Service) countTaskMissedLocked(t *task, messages int) {
	switch {
	case t.only != nil && t.only.serves(t.method):
		t.only.requests.countMissed(t.method, uint64(messages))
	case t.isForWorkers:
		s.countMissedByAllLocked(t.method, uint64(messages))
	default:
		s.countMissedLocked(t.method, uint64(messages))
	}
}

func (q *taskQueue) countMissed(method string, count uint64) {
	if q.missed == nil {
		q.missed = map[string]uint32{}
	}
	q.missed[method] = gapOf(uint64(q.missed[method]) + count)
}

// takeMissedLocked returns the number that the application's next request for a method reports. The first application
// that gets a request passes on what all have missed, because they may have connected after the loss.
func (a *App) takeMissedLocked(method string) uint32 {
	s := a.svc
	count := uint64(a.requests.missed[method])
	delete(a.requests.missed, method)
	if s.missed[method] == 0 {
		return gapOf(count)
	}
	count += uint64(s.missed[method])
	s.missed[method] = 0
	for _, other := range s.methods[method] {
		if other != a && (other.needsEach(method) || s.isDeclaredLocked(method)) {
			other.requests.countMissed(method, uint64(s.missedByAll[method]))
		}
	}
	delete(s.missedByAll, method)
	return gapOf(count)
}

// returnMissedLocked gives the numbers for the methods that an application no longer serves to the node. Its workers
// have usually lost the same messages, so the numbers are not added up.
func (a *App) returnMissedLocked() {
	s := a.svc
	for method, count := range a.requests.missed {
		if !a.serves(method) {
			delete(a.requests.missed, method)
			s.countMissedLocked(method, uint64(count-min(count, s.missed[method])))
		}
	}
}

func (s *Service) reportMissedLocked(method string, isForAll bool) {
	if s.cfg.Reporter != nil {
		s.cfg.Reporter.Missed(method, isForAll)
	}
}

func (s *Service) countMissedLocked(method string, count uint64) {
	if _, isKnown := s.missed[method]; !isKnown && len(s.missed) >= missedMax {
		isUnserved := func(method string, _ uint32) bool { return len(s.methods[method]) == 0 }
		maps.DeleteFunc(s.missed, isUnserved)
		maps.DeleteFunc(s.missedByAll, isUnserved)
	}
	s.missed[method] = gapOf(uint64(s.missed[method]) + count)
}

func (s *Service) countMissedByAllLocked(method string, count uint64) {
	s.countMissedLocked(method, count)
	s.missedByAll[method] = gapOf(uint64(s.missedByAll[method]) + count)
}

// Missed returns the numbers that no request has reported yet, by method; see Config.Missed. sent is the number of
// casts to other nodes that were lost, and of which these do not know.
func (s *Service) Missed() (missed map[string]uint32, sent int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	missed = maps.Clone(s.missed)
	for _, a := range s.apps {
		for method, count := range a.requests.missed {
			missed[method] = max(missed[method], count)
		}
	}
	maps.DeleteFunc(missed, func(_ string, count uint32) bool { return count == 0 })
	return missed, s.courier.unreported()
}
