package overlay

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

func TestTwoNodesMakeALinkAndKnowEachOther(t *testing.T) {
	a, b := newNode(t, "a", slowFlush), newNode(t, "b")
	ours, theirs := a.linkTo(b)
	if ours.Peer.ID != b.me.ID || ours.Peer.Name != "b" || !ours.Dialed || ours.Kind != protocol.LinkOverlay {
		t.Errorf("a sees %+v", ours)
	}
	if theirs.Peer.ID != a.me.ID || theirs.Peer.Name != "a" || theirs.Dialed || theirs.Tag != 0 || theirs.Peer.Addrs[0] != a.Addr().String() {
		t.Errorf("b sees %+v", theirs)
	}
	a.wants(protocol.Send{Link: ours.Link, Msg: protocol.Prune{Stream: 7}}, protocol.Hangup{Link: ours.Link, Why: "test", Flush: true})
	if got := await[protocol.Received](b, nil); got.Link != theirs.Link || got.Msg != (protocol.Prune{Stream: 7}) {
		t.Errorf("b received %+v", got)
	}
	if why := awaitDown(a, ours.Link); why != protocol.DownHungUp {
		t.Errorf("at a it ended as %v", why)
	}
	if why := awaitDown(b, theirs.Link); why != protocol.DownClosed {
		t.Errorf("at b it ended as %v", why)
	}
	if s := b.Stats(); s.FramesIn["prune"] != 1 || s.BytesIn == 0 {
		t.Errorf("stats %+v", s)
	}
}

func TestAHangupWithoutFlushResetsTheConnection(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	ours, theirs := a.linkTo(b)
	a.wants(protocol.Hangup{Link: ours.Link, Why: "silent"})
	if us, them := awaitDown(a, ours.Link), awaitDown(b, theirs.Link); us != protocol.DownHungUp || them != protocol.DownReset {
		t.Errorf("ended as %v and %v", us, them)
	}
}

func TestBothSidesReportTheReasonOfAFailedDial(t *testing.T) {
	elsewhere, err := keys.FromKeys("elsewhere", testKey)
	if err != nil {
		t.Fatal(err)
	}
	otherKey, err := keys.FromKeys("test", keys.New())
	if err != nil {
		t.Fatal(err)
	}
	mute, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, and nothing replies
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	b := newNode(t, "b")
	for name, test := range map[string]struct {
		change  func(*Config)
		addr    string
		expect  peer.ID
		why     protocol.DialWhy
		refused string // counted by b
	}{
		"a wrong key":                  {change: func(c *Config) { c.Keys = otherKey }, why: protocol.DialTLS, refused: "tls_failed"},
		"a key of another cluster":     {change: func(c *Config) { c.Keys, c.Cluster = elsewhere, "elsewhere" }, why: protocol.DialTLS, refused: "tls_failed"},
		"another cluster ID":           {change: func(c *Config) { c.Cluster = "other" }, why: protocol.DialCluster, refused: "other_cluster"},
		"another node than expected":   {expect: peer.ID{1}, why: protocol.DialOtherNode},
		"a closed port":                {addr: closedPort, why: protocol.DialRefused},
		"a process that never replies": {addr: mute.Addr().String(), why: protocol.DialTimeout},
		"an invalid address":           {addr: "256.256.256.256:1", why: protocol.DialNetwork},
	} {
		t.Run(name, func(t *testing.T) {
			a := newNode(t, "a", func(c *Config) {
				if test.change != nil {
					test.change(c)
				}
			})
			addr := test.addr
			if addr == "" {
				addr = b.Addr().String()
			}
			before := b.Stats().Refused[test.refused]
			timeout := patience
			if test.why == protocol.DialTimeout { // it always expires
				timeout = 100 * time.Millisecond
			}
			_, failed := a.dialsWithin(timeout, protocol.LinkOverlay, test.expect, addr)
			if failed.Why != test.why || failed.Addr != addr {
				t.Errorf("failed as %v at %q, want %v", failed.Why, failed.Addr, test.why)
			}
			if test.expect != (peer.ID{}) && failed.Peer != b.me.ID {
				t.Errorf("%v answered", failed.Peer)
			}
			if test.refused != "" {
				awaitRefused(b, test.refused, before+1)
			}
		})
	}
	for _, in := range b.heard() {
		if up, ok := in.(protocol.LinkUp); ok && up.Peer.Name != "a" {
			t.Errorf("b heard of %+v", up)
		}
	}
}

// overdue is a context that has expired. Only the first caller of AfterFunc notices it; the sockets do not notice it
// yet.
type overdue struct {
	context.Context
	done    chan struct{}
	noticed bool
}

func (o *overdue) Deadline() (time.Time, bool) { return time.Time{}, false }
func (o *overdue) Done() <-chan struct{}       { return o.done }
func (o *overdue) Err() error                  { return context.DeadlineExceeded }

func (o *overdue) AfterFunc(f func()) (stop func() bool) {
	if o.noticed {
		return func() bool { return true }
	}
	o.noticed = true
	go f()
	return func() bool { return false }
}

func TestAHandshakeThatStallsEndsWithATimeout(t *testing.T) {
	n := newNode(t, "n")
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	c, err := net.Dial("tcp", mute.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	below := n.wrapTCP(c.(*net.TCPConn))
	_, err = n.handshake(&overdue{Context: t.Context(), done: make(chan struct{})}, below, role{dialed: true})
	if r, ok := errors.AsType[*rejection](err); !ok || r.why != handshakeTimeout {
		t.Errorf("ended as %v", err)
	}
}

func TestANodeDetectsAConnectionToItself(t *testing.T) {
	a := newNode(t, "a")
	if _, failed := a.dials(protocol.LinkOverlay, peer.ID{}, a.Addr().String()); failed.Why != protocol.DialSelf {
		t.Errorf("failed as %v", failed.Why)
	}
	awaitRefused(a, "connected_to_self", 1)
}

func TestADialTriesAddressesInOrderAndReportsTheWeakestEvidence(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	mute, _ := net.Listen("tcp", "127.0.0.1:0")
	defer mute.Close()
	up, failed := a.dials(protocol.LinkProbe, b.me.ID, closedPort, b.Addr().String())
	if up.Link == 0 || up.Addr != b.Addr().String() || up.Kind != protocol.LinkProbe {
		t.Errorf("no link by the second address: %+v %+v", up, failed)
	}
	if _, failed := a.dialsWithin(100*time.Millisecond, protocol.LinkProbe, b.me.ID, mute.Addr().String(), closedPort); failed.Why != protocol.DialTimeout {
		t.Errorf("failed as %v: one address was only silent", failed.Why)
	}
	if _, failed := a.dials(protocol.LinkProbe, b.me.ID); failed.Why != protocol.DialNoAddress {
		t.Errorf("without an address it failed as %v", failed.Why)
	}
}

// pretend connects to a node as a member and sends a Hello that the test has changed.
func pretend(t *testing.T, n *node, change func(h *protocol.Hello, state *tls.ConnectionState, me *keys.Node)) (net.Conn, error) {
	t.Helper()
	below := raw(t, n)
	c := tls.Client(below, keys.TLS(n.keys, false))
	if err := c.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	me, err := keys.NewNode()
	if err != nil {
		t.Fatal(err)
	}
	state := c.ConnectionState()
	proof, err := me.Proof(&state, true)
	if err != nil {
		t.Fatal(err)
	}
	h := protocol.Hello{
		VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Kind: protocol.LinkOverlay, Cluster: "test",
		Self: protocol.PeerInfo{ID: me.ID, Name: "pretender"}, Lane: 1, Key: me.Public, Proof: proof,
	}
	change(&h, &state, me)
	if err := link.WriteFrame(c, wire.AppendHello(nil, h)); err != nil {
		t.Fatal(err)
	}
	_ = c.SetReadDeadline(time.Now().Add(patience))
	frame, err := link.NewFrames(c).Next()
	if err != nil {
		return nil, err
	}
	_, err = wire.ParseHello(frame)
	return below, err
}

func honest(*protocol.Hello, *tls.ConnectionState, *keys.Node) {}

func TestAMemberWithAFalseHelloIsRejected(t *testing.T) {
	n := newNode(t, "n")
	victim, err := keys.NewNode()
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		refused string
		change  func(h *protocol.Hello, state *tls.ConnectionState, me *keys.Node)
	}{
		"another's ID": {"invalid_node_id", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) { h.Self.ID = victim.ID }},
		"another's ID and key": {"invalid_node_id", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) {
			h.Self.ID, h.Key = victim.ID, victim.Public
		}},
		"a proof of the other side":       {"invalid_node_id", func(h *protocol.Hello, s *tls.ConnectionState, me *keys.Node) { h.Proof, _ = me.Proof(s, false) }},
		"no proof":                        {"invalid_node_id", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) { h.Proof, h.Key = nil, nil }},
		"a version of the future":         {"incompatible_version", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) { h.VersionMin, h.VersionMax = 900, 901 }},
		"a cluster that only looks alike": {"other_cluster", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) { h.Cluster = "test " }},
		"no name":                         {"invalid_hello", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) { h.Self.Name = "" }},
		"a lane of no link":               {"no_main_connection", func(h *protocol.Hello, _ *tls.ConnectionState, _ *keys.Node) { h.Kind = protocol.LinkLane }},
	} {
		before := n.Stats().Refused[test.refused]
		_, err := pretend(t, n, test.change)
		var said *wire.Refusal
		if err == nil || !errors.As(err, &said) {
			t.Errorf("%s: got %v, want a rejection", name, err)
		}
		awaitRefused(n, test.refused, before+1)
	}
	if _, err := pretend(t, n, honest); err != nil {
		t.Errorf("an honest hello: %v", err)
	}
	if ups := await[protocol.LinkUp](n, nil); ups.Peer.Name != "pretender" {
		t.Errorf("link %+v", ups)
	}
}

// When a process is killed, the kernel closes its TCP connections normally. Without the end of the TLS connection, the
// link counts as broken.
func TestAConnectionThatEndsWithoutCloseNotifyIsBroken(t *testing.T) {
	n := newNode(t, "n")
	c, err := pretend(t, n, honest)
	if err != nil {
		t.Fatal(err)
	}
	up := await[protocol.LinkUp](n, nil)
	_ = c.Close()
	if why := awaitDown(n, up.Link); why != protocol.DownReset {
		t.Errorf("ended as %v", why)
	}
}

// Each invalid connection ends with a counted reason, and has no effect on other links.
func TestInvalidConnectionsAreRejectedAndCounted(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	hasty := newNode(t, "hasty", func(c *Config) { c.Limits.Handshake = 100 * time.Millisecond }) // it always expires
	ours, _ := a.linkTo(b)
	ended := func(c net.Conn) {
		t.Helper()
		_ = c.SetReadDeadline(time.Now().Add(patience))
		if _, err := io.ReadAll(c); errors.Is(err, context.DeadlineExceeded) {
			t.Error("the connection was not closed")
		}
	}
	plain := raw(t, b)
	_, _ = io.WriteString(plain, "GET / HTTP/1.1\r\n\r\n")
	ended(plain)
	awaitRefused(b, "not_tls", 1)

	gone := raw(t, b)
	_ = gone.Close()
	awaitRefused(b, "closed_early", 1)

	silent := raw(t, hasty)
	ended(silent)
	awaitRefused(hasty, "no_data", 1)

	// A machine may be so slow that the time is over before the first bytes arrive: then the connection counts as silent.
	for hasty.Stats().Refused["handshake_timeout"] == 0 {
		before := hasty.Stats().Refused["no_data"]
		slow := raw(t, hasty)
		_, _ = slow.Write([]byte{0x16, 3, 1, 0, 200, 1})
		ended(slow)
		waitUntil(t, func() string { return "the slow handshake is counted" }, func() bool {
			refused := hasty.Stats().Refused
			return refused["handshake_timeout"] > 0 || refused["no_data"] > before
		})
	}

	broken := raw(t, b)
	_, _ = broken.Write([]byte{0x16, 3, 1, 0, 5, 1, 1, 1, 1, 1})
	ended(broken)
	awaitRefused(b, "tls_failed", 1)

	for name, frame := range map[string][]byte{
		"oversized": {0, 0x20, 0, 1}, // 8 KiB before the Hello
		"no hello":  {0, 0, 1, 24},
	} {
		before := b.Stats().Refused["invalid_hello"]
		c := tls.Client(raw(t, b), keys.TLS(b.keys, false))
		_, _ = c.Write(frame)
		ended(c)
		t.Log(name)
		awaitRefused(b, "invalid_hello", before+1)
	}
	a.wants(protocol.Send{Link: ours.Link, Msg: protocol.Prune{Stream: 9}})
	await(b, func(r protocol.Received) bool { return r.Msg == protocol.Message(protocol.Prune{Stream: 9}) })
	if n := len(b.table.all()); n != 1 {
		t.Errorf("%d links at b", n)
	}
}

func TestAnInvalidMessageEndsOnlyItsOwnLink(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	ours, theirs := a.linkTo(b)
	c := newNode(t, "c")
	_, fromC := c.linkTo(b)
	l := a.table.get(ours.Link)
	l.Send(protocol.Prune{}, []byte{7, 1, 2}) // a frame of no known type
	l.Flush()
	if why := awaitDown(b, theirs.Link); why != protocol.DownGarbage {
		t.Errorf("ended as %v", why)
	}
	if b.Stats().Unread["unknown_type"] != 1 {
		t.Errorf("counted as %v", b.Stats().Unread)
	}
	if b.table.get(fromC.Link) == nil {
		t.Error("another's link is gone too")
	}
}

func TestLinksAboveTheLimitAreRejected(t *testing.T) {
	b := newNode(t, "b", func(c *Config) { c.Limits.Links = 1 })
	a, c := newNode(t, "a"), newNode(t, "c")
	a.linkTo(b)
	if _, failed := c.dials(protocol.LinkOverlay, b.me.ID, b.Addr().String()); failed.Why != protocol.DialNetwork {
		t.Errorf("failed as %v", failed.Why)
	}
	awaitRefused(b, "too_many_links", 1)
}

// closedPort is an address at which nothing listens. The kernel could give a port that a test has released to the next listener.
const closedPort = "127.0.0.1:1"
