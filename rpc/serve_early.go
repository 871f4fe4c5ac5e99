package rpc

import (
	"bytes"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/delivery"
)

// After a restart of the sidecar, its applications connect one after another. A request for all of them succeeds on
// those that are there, so only this node knows that a later one has missed it. That one gets the request if the method
// may be repeated, or if it is a recovery. Otherwise all get the recovery.

// earlyBytesMax limits the requests that wait for late applications. Beyond it, the recovery takes their place.
const earlyBytesMax = 1 << 20

// early has the requests for all applications in the first restart.Arrival of the sidecar. Service.mu guards it.
type early struct {
	kept   []protocol.Dispatch
	bytes  int
	isLost map[string]bool // the methods with a request that is not kept

	// recoveries has the last request for each method that is a recovery. One run makes up for all earlier ones.
	recoveries map[string]*protocol.Dispatch
	// isSingle has the methods with a request that only one application got. A late one may declare that all need it.
	isSingle map[string]bool
	// hasReload means that a method that is its own recovery was called. It must end before later purges begin, and
	// only recoveries keep that order. So no further request is kept.
	hasReload bool
	isOver    bool
}

// isEarlyLocked reports whether an application that connects now may have served the previous sidecar. If so, it
// prepares Service.early.
func (s *Service) isEarlyLocked() bool {
	e := &s.early
	if e.isOver || e.isLost != nil {
		return !e.isOver
	}
	remaining := restart.Arrival - time.Since(s.started)
	if remaining <= 0 || s.cfg.Reporter == nil {
		e.isOver = true
		return false
	}
	*e = early{isLost: map[string]bool{}, isSingle: map[string]bool{}, recoveries: map[string]*protocol.Dispatch{}}
	s.after(remaining, func() { s.early = early{isOver: true} })
	return true
}

// noteEarlySingleLocked takes a request for one application.
func (s *Service) noteEarlySingleLocked(method string) {
	if s.isEarlyLocked() && len(s.methods[method]) > 0 && len(s.early.isSingle) < missedMax {
		s.early.isSingle[method] = true
	}
}

// noteEarlyLocked takes a request for all applications.
func (s *Service) noteEarlyLocked(d *protocol.Dispatch) {
	if !s.isEarlyLocked() {
		return
	}
	e := &s.early
	method := d.Request.Method
	size := delivery.Size(&d.Request) + frameSize
	recovered := s.recoveredByLocked(method)
	e.hasReload = e.hasReload || slices.Contains(recovered, method)
	switch {
	case e.hasReload:
		e.lose(method)
	case len(d.Request.Payload) == 0 && len(recovered) > 0:
		e.recoveries[method] = &protocol.Dispatch{From: d.From, Request: protocol.Request{Method: method}}
	case d.Request.Mode == protocol.ModeCall && e.bytes+size <= earlyBytesMax && s.cfg.Reporter.Repeats(method):
		kept := *d
		kept.Request.Payload = bytes.Clone(d.Request.Payload) // the original can be a part of a much larger buffer
		e.kept = append(e.kept, kept)
		e.bytes += size
	default:
		e.lose(method)
	}
}

// lose notes a request that is not kept.
func (e *early) lose(method string) {
	if len(e.isLost) < missedMax {
		e.isLost[method] = true
	}
}

// catchUpLocked is called when an application begins to serve a method.
func (a *App) catchUpLocked(method string) {
	s := a.svc
	if d := s.early.recoveries[method]; d != nil {
		t := newTaskFor(a, d)
		t.isRecovery = true
		s.placeLocked(t)
	}
	if s.early.isLost[method] {
		s.recoverAllLocked(method)
		return
	}
	for _, d := range s.early.kept {
		if d.Request.Method == method {
			s.placeLocked(newTaskFor(a, &d))
		}
	}
}

// catchUpDeclaredLocked is called after a registration. If it has declared a method of which only one application got a
// request, all get the recovery.
func (s *Service) catchUpDeclaredLocked() {
	for _, method := range sortedKeys(s.early.isSingle) {
		if !s.isDeclaredLocked(method) {
			continue
		}
		delete(s.early.isSingle, method)
		s.recoverAllLocked(method)
	}
}

// recoverAllLocked is called when one application has missed a request. All get the recovery of its method, or the
// method itself if it is a recovery.
func (s *Service) recoverAllLocked(method string) {
	s.cfg.Reporter.Missed(method, true)
	for _, recovered := range s.recoveredByLocked(method) {
		if recovered != method {
			s.cfg.Reporter.Missed(recovered, true)
		}
	}
}
