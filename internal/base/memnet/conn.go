package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// bufferMax limits the bytes of one direction that are written and not yet read. If there are more, Write waits.
const bufferMax = 512 << 10

// A Conn is one end of a connection.
type Conn struct {
	// set by connectLocked, never changed
	host *Host
	peer *Conn
	addr net.Addr

	changed         sync.Cond // wakes Read and Write
	readBy, writeBy time.Time
	userTimeout     time.Duration
	noLinger        bool

	in  bytes.Buffer // has arrived, and is not read yet
	eof bool         // the peer sends nothing after in

	out      []segment // has not arrived at the peer yet
	outBytes int
	timer    *time.Timer // calls transmitLocked
	writing  bool        // a Write is in progress, and others wait for it
	shut     bool        // CloseWrite was called

	broken error // ECONNRESET or ETIMEDOUT
	closed bool
}

// A segment is data, the end of the data, or a reset.
type segment struct {
	data  []byte // nil for the end and for a reset
	reset bool
	sent  time.Time // zero while the sender is paused
}

func connectLocked(ha, hb *Host, addrA, addrB net.Addr) (a, b *Conn) {
	a, b = &Conn{host: ha, addr: addrA}, &Conn{host: hb, addr: addrB}
	a.peer, b.peer = b, a
	for _, c := range []*Conn{a, b} {
		c.changed.L = &ha.net.mu
		ha.net.conns[c] = struct{}{}
	}
	return a, b
}

// LocalAddr returns a *net.TCPAddr, unless the connection is a pipe.
func (c *Conn) LocalAddr() net.Addr { return c.addr }

// RemoteAddr returns the local address of the other end.
func (c *Conn) RemoteAddr() net.Addr { return c.peer.addr }

// Read returns the data that has arrived. It reports the end or a reset only after that data.
func (c *Conn) Read(p []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, opError("read", c.peer.addr, net.ErrClosed)
		case passed(c.readBy):
			return 0, opError("read", c.peer.addr, os.ErrDeadlineExceeded)
		case c.host.resumed != nil:
		case c.in.Len() > 0 || len(p) == 0:
			if c.peer.writing {
				c.peer.changed.Broadcast()
			}
			return copy(p, c.in.Next(len(p))), nil
		case c.eof:
			return 0, io.EOF
		case c.broken != nil:
			return 0, opError("read", c.peer.addr, c.broken)
		}
		c.waitLocked(c.readBy)
	}
}

// Write copies p into the buffer. It waits while the buffer is full.
func (c *Conn) Write(p []byte) (n int, err error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for c.writing {
		c.changed.Wait()
	}
	for waited := false; ; waited = true {
		if err := c.writableLocked(); err != nil {
			return n, opError("write", c.peer.addr, err)
		}
		if size := min(len(p)-n, bufferMax-c.outBytes-c.peer.in.Len()); size > 0 {
			c.sendLocked(segment{data: p[n : n+size]})
			n += size
		}
		if n == len(p) {
			return n, nil
		}
		if !waited {
			c.writing = true
			defer func() { c.writing = false; c.changed.Broadcast() }()
		}
		if c.broken == nil { // the peer can have replied with a reset already
			c.waitLocked(c.writeBy)
		}
	}
}

func (c *Conn) writableLocked() error {
	switch {
	case c.closed:
		return net.ErrClosed
	case passed(c.writeBy):
		return os.ErrDeadlineExceeded
	case c.shut, c.broken != nil && c.eof:
		return syscall.EPIPE
	default:
		return c.broken
	}
}

func passed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// waitLocked waits for a change of the connection, or for the deadline.
func (c *Conn) waitLocked(deadline time.Time) {
	if !deadline.IsZero() {
		defer time.AfterFunc(time.Until(deadline), func() { _ = c.set(func() {}) }).Stop()
	}
	c.changed.Wait()
}

// set changes an open connection, and wakes Read and Write.
func (c *Conn) set(change func()) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if c.closed {
		return opError("set", c.peer.addr, net.ErrClosed)
	}
	change()
	c.changed.Broadcast()
	return nil
}

// SetDeadline sets the deadlines of Read and Write.
func (c *Conn) SetDeadline(t time.Time) error { return c.set(func() { c.readBy, c.writeBy = t, t }) }

// SetReadDeadline sets the deadline of Read.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.set(func() { c.readBy = t }) }

// SetWriteDeadline sets the deadline of Write.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if c.closed {
		return opError("set", c.peer.addr, net.ErrClosed)
	}
	if c.writeBy = t; c.writing { // an embedded node sets it for each message, which must not wake Read
		c.changed.Broadcast()
	}
	return nil
}

// SetLinger with 0 makes Close reset the connection.
func (c *Conn) SetLinger(sec int) error { return c.set(func() { c.noLinger = sec == 0 }) }

// SetUserTimeout is TCP_USER_TIMEOUT: if data cannot arrive for this time, the connection breaks with ETIMEDOUT. The peer is
// not notified. Without it, data waits for the end of a cut.
func (c *Conn) SetUserTimeout(d time.Duration) error { return c.set(func() { c.userTimeout = d }) }

// CloseWrite notifies the peer that no more data follows.
func (c *Conn) CloseWrite() error { return c.set(c.shutLocked) }

func (c *Conn) shutLocked() {
	if !c.shut && c.broken == nil {
		c.shut = true
		c.sendLocked(segment{})
	}
}

// Close closes the connection. Written data still arrives. If received data is unread, the peer gets a reset after it.
func (c *Conn) Close() error {
	return c.set(func() { c.closeLocked(c.noLinger || c.in.Len() > 0) })
}

func (c *Conn) closeLocked(reset bool) {
	c.closed, c.in = true, bytes.Buffer{}
	if reset && c.broken == nil {
		c.sendLocked(segment{reset: true})
	} else {
		c.shutLocked()
	}
	c.transmitLocked()
	c.changed.Broadcast()
	c.peer.changed.Broadcast() // its Write may wait for room in the buffer
}

// killLocked resets the connection, and discards what was written during a pause.
func (c *Conn) killLocked() {
	held := slices.IndexFunc(c.out, func(s segment) bool { return s.sent.IsZero() })
	if held >= 0 {
		c.out = c.out[:held]
	}
	if !c.closed || held >= 0 {
		c.closeLocked(true)
	}
}

// releaseLocked sends what was written during a pause.
func (c *Conn) releaseLocked() {
	for i := range c.out {
		if c.out[i].sent.IsZero() {
			c.out[i].sent = time.Now()
		}
	}
	c.transmitLocked()
	c.changed.Broadcast()
}

// sendLocked sends a segment. It does not keep the data.
func (c *Conn) sendLocked(s segment) {
	n, paused := c.host.net, c.host.resumed != nil
	if r := n.routeLocked(c.host.addr, c.peer.host.addr); len(c.out) == 0 && !paused && !r.cut && r.delay == 0 {
		c.peer.receiveLocked(s)
		return
	}
	if !paused {
		s.sent = time.Now()
	}
	s.data = bytes.Clone(s.data)
	c.out, c.outBytes = append(c.out, s), c.outBytes+len(s.data)
	n.conns[c] = struct{}{}
	c.transmitLocked()
}

// transmitLocked delivers the segments that are due, and sets the timer for the next one.
func (c *Conn) transmitLocked() {
	n := c.host.net
	for len(c.out) > 0 && !c.out[0].sent.IsZero() {
		s, r := c.out[0], n.routeLocked(c.host.addr, c.peer.host.addr)
		if last := c.out[len(c.out)-1]; r.cut && last.reset && !last.sent.IsZero() {
			c.out, c.outBytes = nil, 0 // nothing is sent again after a reset
			break
		}
		due := s.sent.Add(r.delay)
		if r.healed.After(s.sent) {
			due = r.healed.Add(r.delay)
		}
		expires := c.userTimeout > 0 && !s.reset && (r.cut || due.Sub(s.sent) > c.userTimeout)
		if expires {
			due = s.sent.Add(c.userTimeout)
		} else if r.cut {
			return
		}
		if wait := time.Until(due); wait > 0 {
			c.transmitIn(wait)
			return
		}
		if expires {
			c.breakLocked(syscall.ETIMEDOUT)
			break
		}
		c.out[0] = segment{}
		c.out, c.outBytes = c.out[1:], c.outBytes-len(s.data)
		c.peer.receiveLocked(s)
	}
	if c.closed && len(c.out) == 0 {
		delete(n.conns, c)
	}
}

// transmitIn sets the timer. The caller holds the lock.
func (c *Conn) transmitIn(wait time.Duration) {
	if c.timer != nil {
		c.timer.Reset(wait)
		return
	}
	c.timer = time.AfterFunc(wait, func() {
		c.changed.L.Lock()
		defer c.changed.L.Unlock()
		c.transmitLocked()
	})
}

// receiveLocked handles a segment of the peer.
func (c *Conn) receiveLocked(s segment) {
	switch {
	case s.reset:
		c.breakLocked(syscall.ECONNRESET)
	case c.broken != nil, c.closed && s.data != nil:
		c.sendLocked(segment{reset: true})
	case s.data == nil:
		c.eof = true
	default:
		c.in.Write(s.data)
	}
	c.changed.Broadcast()
}

func (c *Conn) breakLocked(why syscall.Errno) {
	if c.broken == nil {
		c.broken = why
	}
	c.out, c.outBytes = nil, 0
	if c.closed {
		delete(c.host.net.conns, c)
	}
	c.changed.Broadcast()
}
