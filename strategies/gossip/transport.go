package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/starlingmesh/starling/internal/base/sock"
)

const (
	streamsMax  = 128 // open connections; each can transfer the state of all members
	dialTimeout = 5 * time.Second
	packetMax   = 1 << 16
	bindTries   = 10 // with port 0: a port that is free for TCP can be in use for UDP
)

// transport implements [memberlist.NodeAwareTransport]. Unlike the transport of the library, it listens on IPv4 and IPv6, and
// Shutdown closes all connections.
type transport struct {
	ctx    context.Context // ends with Shutdown
	cancel context.CancelFunc

	log        *slog.Logger
	tcp        net.Listener
	udp        *net.UDPConn
	advertised netip.AddrPort
	packets    chan *memberlist.Packet
	streams    chan net.Conn
	running    sync.WaitGroup

	mu   sync.Mutex // guards open
	open map[*stream]struct{}
}

// listen opens the port. advertise returns the address that other nodes should use.
func listen(
	ctx context.Context, bind netip.AddrPort, log *slog.Logger, advertise func(port uint16) (netip.AddrPort, error),
) (*transport, error) {
	t := &transport{
		log: log, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), open: map[*stream]struct{}{},
	}
	host := bind.Addr().String()
	if bind.Addr() == netip.IPv6Unspecified() {
		host = "" // all addresses, also on a machine without IPv6
	}
	var err error
	for range bindTries {
		if err = t.bind(ctx, host, int(bind.Port())); err == nil || bind.Port() != 0 {
			break
		}
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w; give each node on this machine its own address or port in bind", err)
	}
	if err != nil {
		return nil, err
	}
	t.advertised, err = advertise(t.bound().Port())
	if err != nil {
		return nil, errors.Join(err, t.tcp.Close(), t.udp.Close())
	}
	t.ctx, t.cancel = context.WithCancel(context.WithoutCancel(ctx)) // the node leaves after ctx has ended
	t.running.Go(t.accept)
	t.running.Go(t.read)
	return t, nil
}

func (t *transport) bind(ctx context.Context, host string, port int) error {
	var lc net.ListenConfig
	tcp, err := lc.Listen(ctx, "tcp", net.JoinHostPort(host, fmt.Sprint(port)))
	if err != nil {
		return fmt.Errorf("bind: %w", err)
	}
	addr, ok := tcp.Addr().(*net.TCPAddr)
	if !ok {
		panic("gossip: a TCP listener has no TCP address")
	}
	udp, err := lc.ListenPacket(ctx, "udp", net.JoinHostPort(host, fmt.Sprint(addr.Port)))
	if err != nil {
		return errors.Join(fmt.Errorf("bind: %w", err), tcp.Close())
	}
	conn, ok := udp.(*net.UDPConn)
	if !ok {
		panic("gossip: a UDP socket is not a net.UDPConn")
	}
	_ = conn.SetReadBuffer(2 << 20) // the operating system can reduce it
	t.tcp, t.udp = tcp, conn
	return nil
}

func (t *transport) bound() netip.AddrPort {
	ap, err := netip.ParseAddrPort(t.udp.LocalAddr().String())
	if err != nil {
		panic(err)
	}
	return ap
}

func (t *transport) accept() {
	for {
		conn, err := sock.Accept(t.ctx, t.tcp.Accept, func(err error, first bool) {
			if first {
				t.log.Warn("gossip: accepting connections failed; retrying", "err", err)
			}
		})
		if err != nil {
			return
		}
		if s := t.track(conn); s != nil {
			select {
			case t.streams <- s:
			case <-t.ctx.Done():
				return
			}
		}
	}
}

func (t *transport) read() {
	buf := make([]byte, packetMax)
	for {
		n, from, err := t.udp.ReadFromUDPAddrPort(buf)
		if t.ctx.Err() != nil {
			return
		}
		if err != nil || n == 0 {
			continue // an ICMP error for a packet that was sent before
		}
		p := &memberlist.Packet{Buf: append([]byte(nil), buf[:n]...), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()}
		select {
		case t.packets <- p:
		case <-t.ctx.Done():
			return
		}
	}
}

// stream is a connection that Shutdown closes.
type stream struct {
	net.Conn
	t *transport
}

// track returns a stream for a connection. It closes the connection and returns nil after Shutdown, or if too many are open.
func (t *transport) track(conn net.Conn) *stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	full := len(t.open) >= streamsMax
	if full {
		t.log.Warn("gossip: too many connections; closing the new one", "limit", streamsMax)
	}
	if t.ctx.Err() != nil || full {
		_ = conn.Close() // nothing was sent
		return nil
	}
	s := &stream{Conn: conn, t: t}
	t.open[s] = struct{}{}
	return s
}

// Write closes the connection after an error. The library forgets a connection to which it cannot write the label.
func (s *stream) Write(p []byte) (int, error) {
	n, err := s.Conn.Write(p)
	if err != nil {
		_ = s.Close() // the caller gets the first error
	}
	return n, err
}

// Close closes the connection.
func (s *stream) Close() error {
	s.t.mu.Lock()
	delete(s.t.open, s)
	s.t.mu.Unlock()
	return s.Conn.Close()
}

// FinalAdvertiseAddr returns the address that other nodes should use.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertised.Addr().AsSlice(), int(t.advertised.Port()), nil
}

// WriteTo sends a packet.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	_, err = t.udp.WriteToUDPAddrPort(b, to)
	return time.Now(), err
}

// WriteToAddress sends a packet.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// PacketCh returns the channel of received packets.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout connects to another node.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: min(timeout, dialTimeout)}
	conn, err := d.DialContext(t.ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if s := t.track(conn); s != nil {
		return s, nil
	}
	return nil, errors.New("too many connections, or the transport is closed")
}

// DialAddressTimeout connects to another node.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// StreamCh returns the channel of accepted connections.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown closes all sockets and connections. When it returns, nothing of the transport is running.
func (t *transport) Shutdown() error {
	t.cancel()
	err := errors.Join(t.tcp.Close(), t.udp.Close())
	t.mu.Lock()
	open := slices.Collect(maps.Keys(t.open))
	t.mu.Unlock()
	for _, s := range open {
		_ = s.Close() // the library gets an error when it uses the connection
	}
	t.running.Wait()
	return err
}
