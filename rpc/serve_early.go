package rpc

import (
	"bytes"
	"maps"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/delivery"
)

// After a restart of the sidecar, its applications connect one after another. A request for all of them succeeds on
// those that are there, so only this node knows that a later one has missed it. That one gets the request if the method
// may be repeated, or if it is a recovery other than a reload. Otherwise all get the recovery.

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
	isOver   bool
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
	switch {
	case len(d.Request.Payload) == 0 && len(s.recoveredByLocked(method)) > 0 && !s.isReloadLocked(method):
		request := protocol.Request{Mode: protocol.ModeCall, Method: method}
		e.recoveries[method] = &protocol.Dispatch{From: d.From, Request: request, Budget: restart.RecoveryTimeout}
	case d.Request.Mode == protocol.ModeCall && e.bytes+size <= earlyBytesMax && s.cfg.Reporter.Repeats(method):
		kept := *d
		kept.Request.Payload = bytes.Clone(d.Request.Payload) // the original can be a part of a much larger buffer
		e.kept = append(e.kept, kept)
		e.bytes += size
	case len(e.isLost) < missedMax:
		e.isLost[method] = true
	}
}

// isReloadLocked reports whether a method is its own recovery.
func (s *Service) isReloadLocked(method string) bool {
	return s.recoveriesLocked(s.mesh.Roster())[method] == method
}

// catchUpLocked is called when an application begins to serve a method.
func (a *App) catchUpLocked(method string) {
	s := a.svc
	a.copyLocked(&s.early, method)
	if !s.early.isLost[method] {
		return
	}
	s.cfg.Reporter.Missed(method, true)
	if s.isReloadLocked(method) {
		missed := s.early
		missed.isLost = maps.Clone(missed.isLost) // a request that is lost later has reached this application
		a.afterReload[method] = missed
	}
}

// copyLocked gives a late application the requests of a method that were kept. A reload has none.
func (a *App) copyLocked(e *early, method string) {
	if d := e.recoveries[method]; d != nil {
		t := newTask(d)
		t.only = a
		t.isRecovery = true
		a.svc.placeLocked(t)
	}
	for _, d := range e.kept {
		if d.Request.Method == method && !e.isLost[method] {
			a.svc.placeLocked(newTaskFor(a, &d))
		}
	}
}

// succeededLocked is called after each request that an application has handled without an error. If it was a reload
// that the application had missed, its cache can have refilled from old data. So it gets its copies again.
func (a *App) succeededLocked(reload string) {
	e, hasMissed := a.afterReload[reload]
	if !hasMissed {
		return
	}
	delete(a.afterReload, reload)
	for _, method := range a.registered.methods {
		a.copyLocked(&e, method)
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
