package client

import (
	"context"
	"sync/atomic"
	"time"
)

// optionalRecoveries limits the wait for recoveries with Options.Optional, whose sidecar must not delay a start.
const optionalRecoveries = 2 * time.Second

// recovering follows whether the application has recoveries to run. The zero value has none.
type recovering struct {
	running atomic.Pointer[recoveries] // nil while none runs
}

// recoveries is a series of recoveries without a pause.
type recoveries struct {
	began time.Time
	ended chan struct{}
}

// set is only called by the goroutine that reads the session.
func (r *recovering) set(isActive bool) {
	var next *recoveries
	if isActive {
		next = &recoveries{began: time.Now(), ended: make(chan struct{})}
	}
	if last := r.running.Swap(next); last != nil {
		close(last.ended)
	}
}

// awaitRecoveries waits for the recoveries that a registration has made due. Calls have excused this process while it
// started, so it must not serve users with the data that it has loaded. The sidecar limits the time of each one.
func (c *Client) awaitRecoveries(ctx context.Context) {
	c.mu.Lock()
	s := c.session
	c.mu.Unlock()
	if s == nil || ctx.Value(workKey{}) != nil { // a recovery that registers a handler would wait for itself
		return
	}
	running := s.recovering.running.Load()
	if running == nil {
		return
	}
	var limit <-chan time.Time
	if c.opts.Optional {
		limit = time.After(optionalRecoveries - time.Since(running.began)) // for all registrations together
	}
	select {
	case <-running.ended:
	case <-limit:
	case <-ctx.Done():
	case <-s.ctx.Done():
	}
}
