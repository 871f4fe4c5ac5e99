package overlay

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/overlay/internal/core"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeCore replaces the core. It records its inputs and returns the outputs that a test requests.
type fakeCore struct {
	mu     sync.Mutex
	heard  []protocol.Input
	news   chan struct{} // closed and replaced after each input
	answer func(in protocol.Input) []protocol.Output
	at     time.Time
}

func newFakeCore() *fakeCore { return &fakeCore{news: make(chan struct{})} }

func (c *fakeCore) Step(_ time.Time, inputs ...protocol.Input) (outs []protocol.Output) {
	for _, in := range inputs {
		outs = append(outs, c.step(in)...)
	}
	return outs
}

func (c *fakeCore) step(in protocol.Input) []protocol.Output {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard = append(c.heard, in)
	close(c.news)
	c.news = make(chan struct{})
	if w, ok := in.(want); ok {
		return w.outs
	}
	if _, ok := in.(protocol.Wake); ok {
		c.at = time.Time{}
	}
	if c.answer != nil {
		return c.answer(in)
	}
	return nil
}

func (c *fakeCore) Deadline() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at
}

func (*fakeCore) Roster() *protocol.Roster { return &protocol.Roster{} }
func (*fakeCore) Stats() core.Stats        { return core.Stats{} }
func (*fakeCore) Held() (all, kept int)    { return 0, 0 }

// want is an input that makes the fake core return outputs. It embeds an input type that the tests do not use.
type want struct {
	protocol.Contacts
	outs []protocol.Output
}

// recorder is a Handler that records all events.
type recorder struct {
	mu   sync.Mutex
	told []protocol.Output
	runs []int // the number of events of each HandleCalls
	do   func(out protocol.Output)
}

func (u *recorder) Handle(out protocol.Output) {
	u.mu.Lock()
	u.told = append(u.told, out)
	u.mu.Unlock()
	if u.do != nil {
		u.do(out)
	}
}

// node is a running Overlay with a fake core.
type node struct {
	*Overlay
	t       *testing.T
	fake    *fakeCore
	handler *recorder
	stop    func() error // ends Run and returns its error
	fatal   bool         // Run returns an error
}

var testKey = keys.New()

func testConfig(t testing.TB, name string) Config {
	t.Helper()
	cfg := Default()
	cfg.Cluster, cfg.Name, cfg.Listen, cfg.Faults = "test", name, "127.0.0.1:0", true
	// These timeouts do not expire, however slow the machine is.
	cfg.Limits.Handshake, cfg.Limits.Link.WriteStall, cfg.Limits.Unacked = time.Hour, time.Hour, time.Hour
	var err error
	if cfg.Keys, err = keys.FromKeys(cfg.Cluster, testKey); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// slowFlush gives the frames before a hangup as much time as a slow machine needs.
func slowFlush(c *Config) { c.Limits.Link.Flush = patience }

func newNode(t *testing.T, name string, change ...func(*Config)) *node {
	t.Helper()
	return newLoggedNode(t, name, slog.New(slog.DiscardHandler), change...)
}

func newLoggedNode(t *testing.T, name string, log *slog.Logger, change ...func(*Config)) *node {
	t.Helper()
	cfg := testConfig(t, name)
	for _, c := range change {
		c(&cfg)
	}
	o, err := New(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{Overlay: o, t: t, fake: newFakeCore(), handler: &recorder{}}
	o.core = n.fake
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- o.Run(ctx, n.handler) }()
	n.stop = sync.OnceValue(func() error { cancel(); return <-ended })
	t.Cleanup(func() {
		if err := n.stop(); err != nil && !n.fatal {
			t.Errorf("run ended: %v", err)
		}
	})
	return n
}

// wants makes the core return outputs.
func (n *node) wants(outs ...protocol.Output) { n.inbox.Post(want{outs: outs}) }

// patience is how long a test waits for an event. Only a hang reaches it, on the slowest machine too.
const patience = 2 * time.Minute

// waitUntil polls until a condition is true.
func waitUntil(t testing.TB, what func() string, so func() bool) {
	t.Helper()
	if err := poll.Within(patience, time.Millisecond, poll.True(so)); err != nil {
		t.Fatalf("%s: %v", what(), err)
	}
}

// await waits for an input for which ok returns true, and returns it.
func await[T protocol.Input](n *node, ok func(T) bool) T {
	n.t.Helper()
	timeout := time.After(patience)
	for {
		n.fake.mu.Lock()
		news := n.fake.news
		for _, in := range n.fake.heard {
			if in, is := in.(T); is && (ok == nil || ok(in)) {
				n.fake.mu.Unlock()
				return in
			}
		}
		n.fake.mu.Unlock()
		select {
		case <-news:
		case <-timeout:
			var none T
			n.t.Fatalf("%s: no %T came; heard %v", n.cfg.Name, none, n.heard())
		}
	}
}

func (n *node) heard() []protocol.Input {
	n.fake.mu.Lock()
	defer n.fake.mu.Unlock()
	return slices.Clone(n.fake.heard)
}

// dials makes the node open a connection, without a time limit, and returns the result.
func (n *node) dials(kind protocol.LinkKind, expect peer.ID, addrs ...string) (up protocol.LinkUp, failed protocol.DialFailed) {
	n.t.Helper()
	return n.dialsWithin(patience, kind, expect, addrs...)
}

func (n *node) dialsWithin(timeout time.Duration, kind protocol.LinkKind, expect peer.ID, addrs ...string) (up protocol.LinkUp, failed protocol.DialFailed) {
	n.t.Helper()
	tag := protocol.DialTag(protocol.OwnerViews, uint64(time.Now().UnixNano())&(1<<56-1))
	n.wants(protocol.Dial{Tag: tag, Owner: protocol.OwnerViews, Kind: kind, Addrs: addrs, Expect: expect, Timeout: timeout})
	in := await(n, func(in protocol.Input) bool {
		switch in := in.(type) {
		case protocol.LinkUp:
			return in.Tag == tag
		case protocol.DialFailed:
			return in.Tag == tag
		default:
			return false
		}
	})
	up, _ = in.(protocol.LinkUp)
	failed, _ = in.(protocol.DialFailed)
	return up, failed
}

// linkTo creates a link and returns it as both ends know it.
func (n *node) linkTo(other *node) (ours, theirs protocol.LinkUp) {
	n.t.Helper()
	ours, failed := n.dials(protocol.LinkOverlay, other.me.ID, other.Addr().String())
	if ours.Link == 0 {
		n.t.Fatalf("no link: %v", failed.Why)
	}
	l := n.table.get(ours.Link)
	theirs = await(other, func(up protocol.LinkUp) bool { return up.Link == l.Theirs })
	return ours, theirs
}

func awaitDown(n *node, link protocol.LinkID) protocol.DownWhy {
	n.t.Helper()
	return await(n, func(d protocol.LinkDown) bool { return d.Link == link }).Why
}

func awaitRefused(n *node, why string, count uint64) {
	n.t.Helper()
	waitUntil(n.t, func() string { return fmt.Sprintf("refused %v, want %s %d times", n.Stats().Refused, why, count) },
		func() bool { return n.Stats().Refused[why] >= count })
}

// raw opens a plain connection to a node.
func raw(t *testing.T, n *node) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", n.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// handshakes returns the number of connections that have begun a handshake.
func (g *pendingConns) handshakes() (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, v := range g.conns {
		if v.handshaking {
			n++
		}
	}
	return n
}

func (u *recorder) HandleCalls(events []protocol.Output) {
	u.mu.Lock()
	u.runs = append(u.runs, len(events))
	u.mu.Unlock()
	for _, event := range events {
		u.Handle(event)
	}
}
