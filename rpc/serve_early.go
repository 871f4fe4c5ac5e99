package rpc

import (
	"bytes"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/delivery"
)

// After a restart of the sidecar, its applications connect one after another. A request for all of them succeeds on
// those that are there, so only this node knows that a later one has missed it. That one gets the request if the method
// may be repeated. Otherwise all get the recovery.

// earlyBytesMax limits the requests that wait for late applications. Beyond it, the recovery takes their place.
const earlyBytesMax = 1 << 20

// early has the requests for all applications in the first restart.Arrival of the sidecar. Service.mu guards it.
type early struct {
	kept   []protocol.Dispatch
	bytes  int
	isLost map[string]bool // the methods with a request that is not kept
}

// noteEarlyLocked takes a request for all applications.
func (s *Service) noteEarlyLocked(d *protocol.Dispatch) {
	remaining := restart.Arrival - time.Since(s.started)
	method := d.Request.Method
	if remaining <= 0 || s.cfg.Reporter == nil {
		return
	}
	e := &s.early
	if e.isLost == nil {
		e.isLost = map[string]bool{}
		s.after(remaining, func() { s.early = early{} })
	}
	size := delivery.Size(&d.Request) + frameSize
	switch {
	case d.Request.Mode == protocol.ModeCall && e.bytes+size <= earlyBytesMax && s.cfg.Reporter.Repeats(method):
		kept := *d
		kept.Request.Payload = bytes.Clone(d.Request.Payload) // the original can be a part of a much larger buffer
		e.kept = append(e.kept, kept)
		e.bytes += size
	case len(e.isLost) < missedMax:
		e.isLost[method] = true
	}
}

// catchUpLocked is called when an application begins to serve a method.
func (a *App) catchUpLocked(method string) {
	s := a.svc
	if s.early.isLost[method] {
		s.cfg.Reporter.Missed(method, true)
		return
	}
	for _, d := range s.early.kept {
		if d.Request.Method == method {
			s.placeLocked(newTaskFor(a, &d))
		}
	}
}
