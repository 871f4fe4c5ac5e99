package gateway

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/rpc"
)

const (
	// SpareMax is the number of connections without an admitted request. Further ones wait in the listener's backlog.
	SpareMax = 256
	// silenceMax is how long such a connection is safe from being closed for another one. If it is too short, a burst
	// loses requests that are not read yet. If it is too long, silent clients delay the others.
	silenceMax = 2 * time.Second
)

type connKey struct{}

// connections limits the connections and the admitted requests. Clients without a token cannot interrupt a call.
type connections struct {
	changed chan struct{} // capacity 1; there may be room for a connection

	mu       sync.Mutex  // guards the rest
	spare    []spareConn // the oldest first
	admitted int
}

type spareConn struct {
	net.Conn
	since time.Time
}

// track follows the state of a connection. The server accepts no further one until it has returned for a new one.
func (cs *connections) track(ctx context.Context, c net.Conn, state http.ConnState) {
	if state == http.StateActive {
		return
	}
	for state == http.StateNew && ctx.Err() == nil {
		wait := cs.makeRoom()
		if wait <= 0 {
			break
		}
		select {
		case <-cs.changed:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.removeLocked(c)
	if state != http.StateClosed {
		cs.spare = append(cs.spare, spareConn{c, time.Now()})
	}
}

// makeRoom closes silent connections until there is room for another one, or returns how long to wait for that.
func (cs *connections) makeRoom() time.Duration {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for len(cs.spare) >= SpareMax {
		if wait := silenceMax - time.Since(cs.spare[0].since); wait > 0 {
			return wait
		}
		oldest := cs.spare[0].Conn
		cs.removeLocked(oldest)
		_ = transportOf(oldest).Close() // closing a TLS connection can wait for the client
	}
	return 0
}

// awaitSpare returns when each connection is closed, has an admitted request, or has been silent for silenceMax.
func (cs *connections) awaitSpare(ctx context.Context) {
	for cs.hasRecentSpare() && ctx.Err() == nil {
		_ = idle.Sleep(ctx, rpc.LookEvery)
	}
}

func (cs *connections) hasRecentSpare() bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.spare) > 0 && time.Since(cs.spare[len(cs.spare)-1].since) < silenceMax
}

// transportOf returns the innermost connection.
func transportOf(c net.Conn) net.Conn {
	if outer, ok := c.(interface{ NetConn() net.Conn }); ok {
		return transportOf(outer.NetConn())
	}
	return c
}

func (cs *connections) removeLocked(c net.Conn) {
	cs.spare = slices.DeleteFunc(cs.spare, func(s spareConn) bool { return s.Conn == c })
	idle.Wake(cs.changed)
}

// admit counts a request as open until release is called, which is nil if there are too many. If the gateway is
// crowded, the response should close the connection, which could otherwise be closed just when its client reuses it.
func (cs *connections) admit(r *http.Request) (release func(), isCrowded bool) {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.admitted >= RequestsMax {
		return nil, true
	}
	cs.admitted++
	cs.removeLocked(c)
	return func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		cs.admitted--
	}, cs.admitted+len(cs.spare) > SpareMax/2
}
