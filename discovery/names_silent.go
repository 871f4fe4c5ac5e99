package discovery

import (
	"context"
	"net/netip"
	"time"
)

// If each round waited for a name whose server does not respond, each change of the list would be seconds late. So a
// lookup that outlasts nameTimeout goes on in the background, and so do the next ones of that name until one is quick.

const (
	// silentWait is how long a round waits for such a lookup. The round must end while callers of Confirm still wait.
	silentWait = confirmWait / 2
	// lookupTimeout limits a lookup. For each search domain, the resolver waits as long as nameTimeout for each name
	// server that is down.
	lookupTimeout = 12 * nameTimeout
	// silentMax limits the names that stay in the background, where each needs sockets. Rounds wait for the others.
	silentMax = 16 * namesAtATime
)

type resolved struct {
	ips    []netip.Addr
	err    error
	isSlow bool // it has timed out, or a round would not have waited for it
}

// hostName has the lookups of one name.
type hostName struct {
	last    resolved
	running chan resolved // capacity 1; nil without a lookup
}

// resolve returns the newest result. It begins a lookup unless one runs, or one has just succeeded quickly.
func (h *hostName) resolve(ctx context.Context, lookup func() resolved) resolved {
	wait := silentWait
	if !h.last.isSlow {
		wait = nameTimeout
		h.last = resolved{err: Classed(Timeout, "no name server responded within %v", nameTimeout), isSlow: true}
	}
	if len(h.running) > 0 {
		h.end(<-h.running)
	}
	if h.running != nil || (h.last.err == nil && !h.last.isSlow) {
		return h.last
	}
	running := make(chan resolved, 1)
	h.running = running
	go func() { running <- lookup() }()
	select {
	case r := <-running:
		h.end(r)
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return h.last
}

func (h *hostName) end(r resolved) {
	h.last = r
	h.running = nil
}
