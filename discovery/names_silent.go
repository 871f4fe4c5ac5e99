package discovery

import (
	"context"
	"net/netip"
	"time"
)

// If each round waited for a name whose server does not respond, each change of the list would be seconds late. So
// after a timeout, the next lookups of that name go on in the background.

// silentWait is how long a round waits for such a lookup. The round must end while callers of Confirm still wait.
const silentWait = confirmWait / 2

type resolved struct {
	ips []netip.Addr
	err error
}

// silentName is a name whose last lookup has timed out.
type silentName struct {
	last    resolved
	running chan resolved // capacity 1; nil without a lookup
}

// resolve returns the newest result. It begins a lookup unless one runs, or one has just succeeded.
func (s *silentName) resolve(ctx context.Context, lookup func() resolved) resolved {
	if len(s.running) > 0 {
		s.end(<-s.running)
	}
	if s.running != nil || s.last.err == nil {
		return s.last
	}
	running := make(chan resolved, 1)
	s.running = running
	go func() { running <- lookup() }()
	select {
	case r := <-running:
		s.end(r)
	case <-time.After(silentWait):
	case <-ctx.Done():
	}
	return s.last
}

func (s *silentName) end(r resolved) {
	s.last = r
	s.running = nil
}
