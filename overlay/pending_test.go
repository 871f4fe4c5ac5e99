package overlay

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"
)

// places is a list of pending connections that the test creates by their source and time.
type places struct {
	pendingConns
	t   *testing.T
	now time.Time
}

func newPlaces(t *testing.T, n int) *places {
	return &places{t: t, now: time.Unix(1000, 0), max: n, patience: time.Second, bySource: map[netip.Prefix]int{}}
}

// comes adds a connection from an address. It returns the connection, and the one that was removed for it.
func (p *places) comes(from string) (v, instead *pendingConn, ok bool) {
	p.now = p.now.Add(time.Millisecond)
	v = &pendingConn{from: source(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from))), since: p.now}
	instead, ok = p.add(v)
	return v, instead, ok
}

func TestManyConnectionsFromOneAddressReplaceEachOther(t *testing.T) {
	p := newPlaces(t, 10)
	honest, _, _ := p.comes("10.0.0.1:1")
	p.startHandshake(honest)
	for i := range 100 {
		v, _, _ := p.comes(fmt.Sprintf("10.6.6.6:%d", i+1))
		p.startHandshake(v)
	}
	for i := range 4 {
		if _, instead, ok := p.comes(fmt.Sprintf("10.0.0.%d:1", i+2)); !ok || instead == nil || instead.from != source(&net.TCPAddr{IP: net.IP{10, 6, 6, 6}}) {
			t.Fatalf("another address: admitted %v, in place of %+v", ok, instead)
		}
	}
	if honest.closed {
		t.Error("the flood took the place of another address")
	}
}

func TestTheOldestUnfinishedHandshakeMakesRoom(t *testing.T) {
	p := newPlaces(t, 2)
	first, _, _ := p.comes("10.0.0.1:1")
	second, _, _ := p.comes("10.0.0.1:2")
	p.startHandshake(first)
	p.startHandshake(second)
	if _, instead, ok := p.comes("10.0.0.1:3"); ok {
		t.Fatalf("a handshake that has just begun was closed: %+v", instead)
	}
	p.now = p.now.Add(p.patience)
	if _, instead, ok := p.comes("10.0.0.1:3"); !ok || instead != first || p.remove(first) || !p.remove(second) {
		t.Fatalf("admitted %v in place of %+v, want the oldest", ok, instead)
	}
	if n := p.count(); n != 1 || len(p.bySource) != 1 {
		t.Errorf("%d places taken by %d sources, want 1", n, len(p.bySource))
	}
}

func TestAnIPv6NetworkIsOneSource(t *testing.T) {
	p := newPlaces(t, 4)
	for i := range 4 {
		v, _, _ := p.comes(fmt.Sprintf("[2001:db8::%d]:1", i+1))
		p.startHandshake(v)
	}
	if _, instead, ok := p.comes("[2001:db8:0:1::1]:1"); !ok || instead == nil {
		t.Error("another network found no place")
	}
	if a, b := source(&net.TCPAddr{IP: net.ParseIP("::ffff:10.0.0.1")}), source(&net.TCPAddr{IP: net.IP{10, 0, 0, 1}}); a != b {
		t.Errorf("one IPv4 address is %v and %v", a, b)
	}
}

// This needs no key: the clients send the first bytes of a handshake, and nothing more.
func TestUnfinishedHandshakesKeepNoNodeOut(t *testing.T) {
	b := newNode(t, "b", func(c *Config) { c.Limits.Handshakes, c.Limits.Handshake = 8, time.Hour })
	for range 8 {
		_, _ = raw(t, b).Write([]byte{0x16, 3, 1, 2, 0})
	}
	waitUntil(t, func() string { return "the places are not taken" }, func() bool { return b.pending.handshakes() == 8 })
	b.pending.mu.Lock()
	b.pending.patience = 0
	b.pending.mu.Unlock()
	newNode(t, "a").linkTo(b)
	awaitRefused(b, "too_many_handshakes", 1)
}
