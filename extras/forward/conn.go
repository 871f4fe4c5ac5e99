package forward

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
)

// idleFor is how long a connection is kept for the next request. It is less than servers wait, because a request on a connection that the
// server closes at that moment has the result "maybe".
const idleFor = time.Second

// A Dialer connects to an address on this machine. The network is tcp or unix.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// conn is an HTTP/1.1 connection. The client of net/http is not used, because it repeats requests when a reused connection breaks.
type conn struct {
	net.Conn
	to        *endpoint
	isQuiet   func() bool      // reports whether it is open and has no unread data
	abort     func()           // closes it
	limited   io.LimitedReader // of the connection
	in        *bufio.Reader    // of limited
	idleUntil time.Time
}

// pool keeps the idle connections of a route. They are at most as many as the route has requests at the same time.
type pool struct {
	dial Dialer

	mu     sync.Mutex // guards the rest
	idle   []*conn    // the newest last
	expiry alarm
}

// reuse returns an idle connection that the server has not closed, or nil.
func (p *pool) reuse(e *endpoint) *conn {
	for c := p.pop(); c != nil; c = p.pop() {
		if c.to == e && c.isQuiet() {
			return c
		}
		c.abort()
	}
	return nil
}

// open returns a new connection.
func (p *pool) open(ctx context.Context, e *endpoint) (*conn, error) {
	raw, err := e.connect(ctx, p.dial)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: raw, to: e, isQuiet: quietCheck(raw), abort: func() { _ = raw.Close() }}
	if secure, ok := raw.(*tls.Conn); ok { // it is used once, because quietCheck cannot see its buffer
		c.abort = func() { _ = secure.NetConn().Close() } // closing a TLS connection can wait for the server
	} else {
		c.Conn = sock.New(raw)
	}
	c.limited.R = c.Conn
	c.in = bufio.NewReader(&c.limited)
	return c, nil
}

// connect opens a connection. It returns the error of the first address.
func (e *endpoint) connect(ctx context.Context, dial Dialer) (_ net.Conn, first error) {
	if e.lacksAddress() {
		return nil, errNoAddress
	}
	for _, address := range e.addresses {
		c, err := dial(ctx, e.network, address)
		if err == nil && e.serverName == "" {
			return c, nil
		}
		if err == nil {
			secure, err := e.handshake(ctx, c)
			if err != nil {
				_ = c.Close() // no request was sent
				return nil, err
			}
			return secure, nil
		}
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op.Err // the caller names the address
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

func (p *pool) pop() *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	c := p.idle[len(p.idle)-1]
	p.idle = slices.Delete(p.idle, len(p.idle)-1, len(p.idle))
	return c
}

// put keeps a connection whose response was read completely.
func (p *pool) put(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.idleUntil = time.Now().Add(idleFor)
	p.idle = append(p.idle, c)
	if p.expiry.isLater(c.idleUntil) {
		p.expiry.set(c.idleUntil, p.expire)
	}
}

// expire closes the connections that were idle for too long.
func (p *pool) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expiry.stop()
	for now := time.Now(); len(p.idle) > 0; p.idle = slices.Delete(p.idle, 0, 1) {
		if now.Before(p.idle[0].idleUntil) {
			p.expiry.set(p.idle[0].idleUntil, p.expire)
			return
		}
		p.idle[0].abort()
	}
}

func (p *pool) close() {
	for c := p.pop(); c != nil; c = p.pop() {
		c.abort()
	}
	p.expire() // stops the alarm
}
