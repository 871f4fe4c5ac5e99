package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
)

// network connects sessions in memory, so that they can run in virtual time. Its machines have numbers.
type network struct {
	t      *testing.T
	silent map[string]bool // the numbers at which a connection times out

	mu    sync.Mutex // guards the rest, and the fields of each machine that change
	up    map[string]*machine
	names map[string][]netip.AddrPort // by entry of join
}

// machine is a session with its transport and its sink.
type machine struct {
	*session

	net     *network
	addr    netip.AddrPort
	packets chan *memberlist.Packet
	streams chan net.Conn
	cancel  context.CancelFunc
	done    chan struct{} // is closed when run has returned

	dials   []string // the numbers of the machines that it has contacted
	reports []string
	logged  strings.Builder
}

func at(number int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{203, 0, 113, byte(number)}), 7946)
}

func numberOf(addr string) string {
	return strings.TrimSuffix(strings.TrimPrefix(addr, "203.0.113."), ":7946")
}

func inNetwork(t *testing.T, test func(t *testing.T, n *network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { pass(time.Minute) }) // the library's last probes end
		test(t, &network{t: t, up: map[string]*machine{}, names: map[string][]netip.AddrPort{}})
	})
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// name lets the name seed.test resolve to some machines.
func (n *network) name(numbers ...int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[seedName] = nil
	for _, number := range numbers {
		n.names[seedName] = append(n.names[seedName], at(number))
	}
}

const seedName = "seed.test:7946"

func (n *network) lookUp(_ context.Context, entry string) ([]netip.AddrPort, error) {
	if addr, err := netip.ParseAddrPort(entry); err == nil {
		return []netip.AddrPort{addr}, nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.names[entry]) == 0 {
		return nil, errors.New("no such host")
	}
	return slices.Clone(n.names[entry]), nil
}

// joining returns the option to join some machines, or the name seed.test for the number 0.
func joining(numbers ...int) func(*Gossip) {
	return func(g *Gossip) {
		for _, number := range numbers {
			g.cfg.Join = append(g.cfg.Join, map[bool]string{false: at(number).String(), true: seedName}[number == 0])
			g.seeds = append(g.seeds, nil)
		}
	}
}

func asCommand(g *Gossip) { g.tags = nil }

// create returns a session that responds to others, but does nothing by itself. It has rejoin_every: 1h.
func (n *network) create(number int, options ...func(*Gossip)) *machine {
	n.t.Helper()
	m := &machine{net: n, addr: at(number), packets: make(chan *memberlist.Packet, 100), streams: make(chan net.Conn, 100)}
	cfg := Default()
	cfg.Profile = local
	cfg.RejoinEvery = time.Hour
	self := discovery.Sidecar{
		ID: fmt.Sprint(number), Log: slog.New(slog.NewTextHandler(m, nil)),
		Addrs: func() []string { return []string{at(number).String()} },
	}
	g, err := New(cfg, self, nil)
	socket, socketErr := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}) // only its address is used
	if err = cmp.Or(err, socketErr); err != nil {
		n.t.Fatal(err)
	}
	g.lookUp = n.lookUp
	for _, apply := range options {
		apply(g)
	}
	m.session = &session{
		Gossip: g, sink: m, transport: &transport{udp: socket, advertised: m.addr},
		events: make(chan serf.Event, 2048), joinNow: make(chan struct{}, 1),
	}
	conf, _ := g.config(m.session) // only keys can fail
	conf.MemberlistConfig.Transport = m
	// The library opens no connections by itself, so each one is a contact of this package.
	conf.MemberlistConfig.PushPullInterval = 0
	conf.MemberlistConfig.DisableTcpPings = true
	conf.ReconnectInterval = 1000 * time.Hour
	n.mu.Lock()
	n.up[m.addr.String()] = m
	n.mu.Unlock()
	if m.serf, err = serf.Create(conf); err != nil {
		n.t.Fatal(err)
	}
	m.keys = conf.MemberlistConfig.Keyring
	n.t.Cleanup(func() {
		m.kill()
		_ = socket.Close()
	})
	return m
}

// start returns a session that runs, a moment after its start.
func (n *network) start(number int, options ...func(*Gossip)) *machine {
	n.t.Helper()
	m := n.create(number, options...)
	ctx, cancel := context.WithCancel(n.t.Context())
	m.cancel = cancel
	m.done = make(chan struct{})
	go func() {
		defer close(m.done)
		m.run(ctx)
	}()
	pass(time.Millisecond)
	return m
}

// meet makes the machines known to each other.
func (m *machine) meet(others ...*machine) {
	m.net.t.Helper()
	for _, other := range others {
		if err := other.contact(m.addr); err != nil {
			m.net.t.Fatal(err)
		}
	}
	pass(time.Millisecond)
}

func (m *machine) end() {
	if m.cancel != nil {
		m.cancel()
		<-m.done
	}
}

func (m *machine) kill() {
	m.end()
	_ = m.serf.Shutdown()
	m.joiner.Wait()
}

func (m *machine) quit() {
	m.end()
	m.stop()
}

func (m *machine) hasEnded() bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

// take returns and empties a list of the machine.
func (m *machine) take(list *[]string) []string {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	taken := *list
	*list = nil
	return taken
}

func (m *machine) add(list *[]string, text string) {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	*list = append(*list, text)
}

// wantDials checks which machines were contacted since the last check, in any order and however often.
func (m *machine) wantDials(when, want string) {
	m.net.t.Helper()
	dials := m.take(&m.dials)
	slices.Sort(dials)
	if got := strings.Join(slices.Compact(dials), " "); got != want {
		m.net.t.Errorf("%s: it has contacted %q, want %q", when, got, want)
	}
}

// wantReports checks the reports since the last check. Repetitions count once.
func (m *machine) wantReports(when, want string) {
	m.net.t.Helper()
	if got := strings.Join(slices.Compact(m.take(&m.reports)), " "); got != want {
		m.net.t.Errorf("%s: it has reported %q, want %q", when, got, want)
	}
}

func (m *machine) timesLogged(text string) int {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	return strings.Count(m.logged.String(), text)
}

func (m *machine) Write(line []byte) (int, error) {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	return m.logged.Write(line)
}

func (m *machine) Fail(err error) { m.add(&m.reports, discovery.ClassOf(err).String()) }

// Observe describes a report by the numbers of its nodes. A failed node has a "!", and a withdrawn one a "-".
func (m *machine) Observe(o discovery.Observation) {
	part, _ := o.(discovery.Partial)
	delta, _ := o.(discovery.Delta)
	var words []string
	for _, c := range part.Candidates {
		words = append(words, numberOf(c.Key)+map[discovery.Tri]string{discovery.No: "!"}[c.Ready])
	}
	for _, key := range delta.Withdrawn {
		words = append(words, "-"+numberOf(key))
	}
	m.add(&m.reports, fmt.Sprint(words))
}

// The methods of memberlist.Transport.

func (m *machine) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return m.addr.Addr().AsSlice(), int(m.addr.Port()), nil
}

func (m *machine) PacketCh() <-chan *memberlist.Packet { return m.packets }

func (m *machine) StreamCh() <-chan net.Conn { return m.streams }

func (m *machine) WriteTo(b []byte, addr string) (time.Time, error) {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	if to := m.net.up[addr]; to != nil && len(to.packets) < cap(to.packets) {
		to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: net.UDPAddrFromAddrPort(m.addr), Timestamp: time.Now()}
	}
	return time.Now(), nil
}

func (m *machine) DialTimeout(addr string, _ time.Duration) (net.Conn, error) {
	m.add(&m.dials, numberOf(addr))
	if m.net.silent[numberOf(addr)] {
		time.Sleep(dialTimeout)
	}
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	to := m.net.up[addr]
	if to == nil {
		return nil, errors.New("dial tcp: connection refused")
	}
	near, far := net.Pipe()
	to.streams <- far
	return near, nil
}

func (m *machine) Shutdown() error {
	m.net.mu.Lock()
	defer m.net.mu.Unlock()
	delete(m.net.up, m.addr.String())
	return nil
}
