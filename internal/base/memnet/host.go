package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// backlogMax limits the connections that wait for Accept. Further attempts get no reply.
	backlogMax = 4096
	// synRetries is how often a connection attempt is repeated, after 1, 2, 4 and more seconds.
	synRetries = 6
	// portMin is the first port that the network selects.
	portMin = 32768
)

// A Host is one process on the machine with an address. The machine outlives it: after Kill, its ports refuse connections,
// and a new Host can take the address.
type Host struct {
	net  *Network
	addr netip.Addr

	resumed chan struct{} // nil unless the host is paused; closed when the pause ends
	killed  bool
}

// Host starts a process at an address.
func (n *Network) Host(addr netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[addr] = max(n.ports[addr], portMin)
	return &Host{net: n, addr: addr}
}

// Pause stops the host like SIGSTOP. Its kernel still accepts connections and data, but Accept, Dial and Read wait. What the
// host writes or closes meanwhile takes effect at Resume. Write does not wait for that, because its caller may hold a mutex, and
// virtual time stands still while a goroutine waits for a mutex.
func (h *Host) Pause() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.resumed == nil && !h.killed {
		h.resumed = make(chan struct{})
	}
}

// Resume ends a pause.
func (h *Host) Resume() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.resumeLocked()
}

func (h *Host) resumeLocked() {
	if h.resumed == nil {
		return
	}
	close(h.resumed)
	h.resumed = nil
	for _, l := range h.net.listeners {
		l.changed.Broadcast()
	}
	for c := range h.net.conns {
		if c.host == h {
			c.releaseLocked()
		}
	}
}

// AwaitResume blocks while the host is paused. Goroutines that must stand still during a pause call it.
func (h *Host) AwaitResume() { _ = h.awaitResume(context.Background()) }

func (h *Host) awaitResume(ctx context.Context) error {
	h.net.mu.Lock()
	resumed := h.resumed
	h.net.mu.Unlock()
	if resumed == nil {
		return nil
	}
	select {
	case <-resumed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Kill ends the host like SIGKILL: it closes its listeners and resets its connections. Data that is already on its way still
// arrives. From now on, all operations of the host fail with net.ErrClosed.
func (h *Host) Kill() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.killed = true
	for c := range h.net.conns {
		if c.host == h {
			c.killLocked()
		}
	}
	for _, l := range h.net.listeners {
		if l.host == h {
			l.closeLocked()
		}
	}
	h.resumeLocked()
}

// Pipe returns a connection with another process of the machine, like a unix socket. Each end is paused and killed with its host.
func (h *Host) Pipe(other *Host) (ours, theirs net.Conn) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	a, b := connectLocked(h, other, pipeAddr{}, pipeAddr{})
	for _, c := range []*Conn{a, b} {
		if c.host.killed {
			c.killLocked()
		}
	}
	return a, b
}

// Pipe returns the ends of a connection that needs no network. Unlike those of net.Pipe, they have buffers and CloseWrite.
func Pipe() (net.Conn, net.Conn) {
	h := New(0).Host(netip.Addr{})
	return h.Pipe(h)
}

type pipeAddr struct{}

func (pipeAddr) Network() string { return "memory" }
func (pipeAddr) String() string  { return "memory" }

// Listen opens a port. The address is ip:port or :port. Port 0 selects a free port.
func (h *Host) Listen(_ context.Context, address string) (net.Listener, error) {
	if len(address) > 0 && address[0] == ':' {
		address = "0.0.0.0" + address
	}
	want, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("listen", nil, err)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	at := netip.AddrPortFrom(h.addr, want.Port())
	if want.Port() == 0 {
		at = h.freePortLocked()
	}
	switch {
	case h.killed:
		err = net.ErrClosed
	case want.Addr() != h.addr && !want.Addr().IsUnspecified():
		err = syscall.EADDRNOTAVAIL
	case h.net.listeners[at] != nil:
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", net.TCPAddrFromAddrPort(want), err)
	}
	l := &listener{host: h, at: at}
	l.changed.L = &h.net.mu
	h.net.listeners[at] = l
	return l, nil
}

func (h *Host) freePortLocked() netip.AddrPort {
	for {
		at := netip.AddrPortFrom(h.addr, h.net.ports[h.addr])
		h.net.ports[h.addr] = max(at.Port()+1, portMin)
		if h.net.listeners[at] == nil {
			return at
		}
	}
}

// Dial connects to ip:port, which takes one round trip. An address that never had a host does not reply. A loopback
// address stands for the address of the host.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("dial", nil, err)
	}
	if to.Addr().IsLoopback() {
		to = netip.AddrPortFrom(h.addr, to.Port())
	}
	for try := 0; try <= synRetries && err == nil; try++ {
		var c *Conn
		if c, err = h.attempt(ctx, to); c != nil {
			return c, nil
		}
		if err == nil {
			err = sleep(ctx, time.Second<<try)
		}
	}
	if err == nil {
		err = syscall.ETIMEDOUT
	}
	return nil, opError("dial", net.TCPAddrFromAddrPort(to), err)
}

// attempt makes one connection attempt. Both results are nil if it gets no reply.
func (h *Host) attempt(ctx context.Context, to netip.AddrPort) (*Conn, error) {
	n := h.net
	n.mu.Lock()
	roundTrip := n.routeLocked(h.addr, to.Addr()).delay + n.routeLocked(to.Addr(), h.addr).delay
	n.mu.Unlock()
	if err := sleep(ctx, roundTrip); err != nil {
		return nil, err
	}
	if err := h.awaitResume(ctx); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	switch {
	case h.killed:
		return nil, net.ErrClosed
	case n.ports[to.Addr()] == 0, n.routeLocked(h.addr, to.Addr()).cut, l != nil && len(l.backlog) >= backlogMax:
		return nil, nil
	case l == nil, n.routeLocked(h.addr, to.Addr()).refuses:
		return nil, syscall.ECONNREFUSED
	}
	ours, theirs := connectLocked(h, l.host, net.TCPAddrFromAddrPort(h.freePortLocked()), l.Addr())
	l.backlog = append(l.backlog, theirs)
	l.changed.Broadcast()
	return ours, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// opError wraps an error as package net does.
func opError(op string, addr net.Addr, err error) error {
	if errno, ok := err.(syscall.Errno); ok { //nolint:errorlint // the errors of this package are not wrapped yet
		err = os.NewSyscallError(op, errno)
	}
	e := &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
	if addr != nil {
		e.Net = addr.Network()
	}
	return e
}

type listener struct {
	host *Host
	at   netip.AddrPort

	changed sync.Cond
	backlog []*Conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	for !l.closed && (len(l.backlog) == 0 || l.host.resumed != nil) {
		l.changed.Wait()
	}
	if l.closed {
		return nil, opError("accept", l.Addr(), net.ErrClosed)
	}
	c := l.backlog[0]
	l.backlog = slices.Delete(l.backlog, 0, 1)
	return c, nil
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.closed {
		return opError("close", l.Addr(), net.ErrClosed)
	}
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	l.closed = true
	delete(l.host.net.listeners, l.at)
	for _, c := range l.backlog {
		c.killLocked()
	}
	l.backlog = nil
	l.changed.Broadcast()
}
