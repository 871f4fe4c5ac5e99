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
	ended atomic.Pointer[chan struct{}] // nil while none runs
}

// set is only called by the goroutine that reads the session.
func (r *recovering) set(isActive bool) {
	var next *chan struct{}
	if isActive {
		next = new(make(chan struct{}))
	}
	if ended := r.ended.Swap(next); ended != nil {
		close(*ended)
	}
}

// awaitRecoveries waits for the recoveries that a registration has made due. Calls have excused this process while it
// started, so it must not serve users with the data that it has loaded. The sidecar limits the time of each one.
func (c *Client) awaitRecoveries(ctx context.Context) {
	c.mu.Lock()
	s := c.session
	c.mu.Unlock()
	if s == nil {
		return
	}
	ended := s.recovering.ended.Load()
	if ended == nil {
		return
	}
	var limit <-chan time.Time
	if c.opts.Optional {
		limit = time.After(optionalRecoveries)
	}
	select {
	case <-*ended:
	case <-limit:
	case <-ctx.Done():
	case <-s.ctx.Done():
	}
}
