package announce

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	xipv4 "golang.org/x/net/ipv4"
	xipv6 "golang.org/x/net/ipv6"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/sock"
)

// network sends and receives packets.
type network interface {
	// send sends a packet on all interfaces. It returns an error if no interface has sent it.
	send(packet []byte) error
	// packets returns the packets from all interfaces. The channel is never closed.
	packets() <-chan datagram
	// rescan updates the list of interfaces. It returns an error if none can be used.
	rescan() error
	// close waits until all goroutines have stopped.
	close()
}

type datagram struct {
	data []byte
	from netip.AddrPort
}

// inbox is the capacity for received packets. Further packets are dropped.
const inbox = 256

// sockets uses one UDP socket for each IP version.
type sockets struct {
	cfg Config
	v4  *xipv4.PacketConn // nil: not used
	v6  *xipv6.PacketConn
	in  chan datagram

	stop    context.CancelFunc
	done    <-chan struct{}
	running sync.WaitGroup

	ifaces []iface                      // only the loop uses it
	chosen atomic.Pointer[map[int]bool] // indices of ifaces, for the readers

	group4, group6 group // only the loop uses them
}

type iface struct {
	net.Interface
	has4, has6 bool
}

func openSockets(ctx context.Context, cfg Config) (network, error) {
	s := &sockets{cfg: cfg, in: make(chan datagram, inbox)}
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.stop, s.done = cancel, inner.Done()
	err4, err6 := s.open4(ctx), s.open6(ctx)
	if s.v4 == nil && s.v6 == nil {
		cancel()
		return nil, errors.Join(err4, err6)
	}
	if s.v4 != nil {
		s.running.Go(s.read4)
	}
	if s.v6 != nil { // nil on a machine without IPv6
		s.running.Go(s.read6)
	}
	return s, nil
}

func (s *sockets) listen(ctx context.Context, network string) (net.PacketConn, error) {
	lc := net.ListenConfig{Control: reuse}
	c, err := lc.ListenPacket(ctx, network, fmt.Sprintf(":%d", s.cfg.Port))
	if err != nil {
		return nil, fmt.Errorf("announce: %w", sock.ExplainListen(err, "port"))
	}
	return c, nil
}

func (s *sockets) open4(ctx context.Context) error {
	if s.cfg.Family == ipv6 {
		return nil
	}
	c, err := s.listen(ctx, "udp4")
	if err != nil {
		return err
	}
	p := xipv4.NewPacketConn(c)
	err = errors.Join(p.SetControlMessage(xipv4.FlagInterface, true), p.SetMulticastTTL(s.cfg.Hops), p.SetMulticastLoopback(true))
	if err != nil {
		return errors.Join(fmt.Errorf("announce: %w", err), p.Close())
	}
	s.v4 = p
	s.group4 = group{socket: p, addr: &net.UDPAddr{IP: net.ParseIP(s.cfg.Group4)}}
	return nil
}

func (s *sockets) open6(ctx context.Context) error {
	if s.cfg.Family == ipv4 {
		return nil
	}
	c, err := s.listen(ctx, "udp6")
	if err != nil {
		return err
	}
	p := xipv6.NewPacketConn(c)
	err = errors.Join(p.SetControlMessage(xipv6.FlagInterface, true), p.SetMulticastHopLimit(s.cfg.Hops), p.SetMulticastLoopback(true))
	if err != nil {
		return errors.Join(fmt.Errorf("announce: %w", err), p.Close())
	}
	s.v6 = p
	s.group6 = group{socket: p, addr: &net.UDPAddr{IP: net.ParseIP(s.cfg.Group6)}}
	return nil
}

func (s *sockets) packets() <-chan datagram { return s.in }

func (s *sockets) read4() {
	buf := make([]byte, packetMax+1) // one more byte, so that longer packets are rejected
	for s.alive() {
		n, cm, from, err := s.v4.ReadFrom(buf)
		if err != nil {
			s.pause()
		} else if cm == nil || s.hears(cm.IfIndex) {
			s.pass(buf[:n], from)
		}
	}
}

func (s *sockets) read6() {
	buf := make([]byte, packetMax+1)
	for s.alive() {
		n, cm, from, err := s.v6.ReadFrom(buf)
		if err != nil {
			s.pause()
		} else if cm == nil || s.hears(cm.IfIndex) {
			s.pass(buf[:n], from)
		}
	}
}

// pause waits after an error, so that a permanent error uses little CPU time.
func (s *sockets) pause() {
	select {
	case <-s.done:
	case <-time.After(100 * time.Millisecond):
	}
}

func (s *sockets) alive() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}

// hears reports whether the interface with this index is used.
func (s *sockets) hears(index int) bool {
	chosen := s.chosen.Load()
	return chosen != nil && (*chosen)[index]
}

// pass passes a packet to the loop.
func (s *sockets) pass(data []byte, from net.Addr) {
	d := datagram{data: slices.Clone(data)}
	if a, ok := from.(*net.UDPAddr); ok {
		d.from = a.AddrPort()
	}
	select {
	case s.in <- d:
	default:
	}
}

// rescan selects the interfaces to use now.
func (s *sockets) rescan() error {
	all, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("announce: list the network interfaces: %w", err)
	}
	s.ifaces = nil
	chosen := map[int]bool{}
	for _, ifi := range all {
		if !s.wants(ifi) {
			continue
		}
		i := iface{Interface: ifi}
		i.has4, i.has6 = families(ifi)
		i.has4, i.has6 = i.has4 && s.v4 != nil, i.has6 && s.v6 != nil
		if !i.has4 && !i.has6 {
			continue
		}
		chosen[ifi.Index] = true
		s.ifaces = append(s.ifaces, i)
	}
	s.chosen.Store(&chosen)
	if err := s.join(); err != nil {
		return fmt.Errorf("announce: join the multicast group: %w", err)
	}
	switch {
	case len(s.ifaces) > 0:
		return nil
	case len(s.cfg.Interfaces) > 0:
		return discovery.Classed(discovery.NotFound, "announce: none of the interfaces %s is up and has an address of the configured family", strings.Join(s.cfg.Interfaces, ", "))
	default:
		return discovery.Classed(discovery.NotFound, "announce: no network interface is up and supports %s; if there is one, add it to interfaces", s.cfg.Mode)
	}
}

// wants reports whether to use an interface.
func (s *sockets) wants(ifi net.Interface) bool {
	if ifi.Flags&net.FlagUp == 0 {
		return false
	}
	if len(s.cfg.Interfaces) > 0 {
		return slices.Contains(s.cfg.Interfaces, ifi.Name)
	}
	able := net.FlagMulticast
	if s.cfg.Mode == broadcast {
		able = net.FlagBroadcast
	}
	return ifi.Flags&able != 0 && ifi.Flags&net.FlagLoopback == 0
}

// families reports which IP versions the addresses of an interface have.
func families(ifi net.Interface) (has4, has6 bool) {
	addrs, err := ifi.Addrs()
	if err != nil {
		return false, false // the interface no longer exists
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok {
			has4 = has4 || n.IP.To4() != nil
			has6 = has6 || n.IP.To4() == nil
		}
	}
	return has4, has6
}

// join makes the multicast groups follow the selected interfaces.
func (s *sockets) join() error {
	if s.cfg.Mode == broadcast {
		return nil // there is no group to join
	}
	var with4, with6 []net.Interface
	for _, i := range s.ifaces {
		if i.has4 {
			with4 = append(with4, i.Interface)
		}
		if i.has6 {
			with6 = append(with6, i.Interface)
		}
	}
	return errors.Join(s.group4.follow(with4), s.group6.follow(with6))
}

func (s *sockets) send(packet []byte) error {
	group4, group6 := s.cfg.Group4, s.cfg.Group6
	if s.cfg.Mode == broadcast {
		group4, group6 = "255.255.255.255", "ff02::1"
	}
	sent := 0
	var failed []error
	note := func(i iface, err error) {
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", i.Name, err))
		} else {
			sent++
		}
	}
	for _, i := range s.ifaces {
		if i.has4 {
			to := &net.UDPAddr{IP: net.ParseIP(group4), Port: s.cfg.Port}
			_, err := s.v4.WriteTo(packet, &xipv4.ControlMessage{IfIndex: i.Index}, to)
			note(i, err)
		}
		if i.has6 {
			to := &net.UDPAddr{IP: net.ParseIP(group6), Port: s.cfg.Port, Zone: i.Name}
			_, err := s.v6.WriteTo(packet, &xipv6.ControlMessage{IfIndex: i.Index}, to)
			note(i, err)
		}
	}
	if sent > 0 {
		return nil
	}
	if len(failed) == 0 {
		return discovery.Classed(discovery.NotFound, "announce: no network interface to send on")
	}
	return fmt.Errorf("announce: %w", errors.Join(failed...))
}

func (s *sockets) close() {
	s.stop()
	if s.v4 != nil {
		_ = s.v4.Close() // this also stops the reader
	}
	if s.v6 != nil {
		_ = s.v6.Close()
	}
	s.running.Wait()
}
