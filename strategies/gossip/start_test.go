package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/testing/freeport"
)

func TestOnlyAnAddressThatOthersCanReachIsAdvertised(t *testing.T) {
	for advertise, want := range map[string]string{
		"10.0.0.1:1": "<nil>", "10.0.0.1:0": "must be an ip:port", "224.0.0.1:1": "must be an ip:port",
		"a:1": "must be an ip:port", "10.0.0.0/8": "move the subnet",
	} {
		cfg := Default()
		cfg.Advertise = advertise
		if got := fmt.Sprint(cfg.Validate()); !strings.Contains(got, want) || strings.Count(got, "advertise:") > 1 {
			t.Errorf("%s: got %s, want only %q", advertise, got, want)
		}
	}
}

func TestTheSourceEncryptsUnlessItIsToldNotToAndThenWarns(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte(strings.Repeat("A", 43)+"="), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		edit func(*Config)
		want string // whether it encrypts, and whether it warns
	}{
		"default":         {func(*Config) {}, "true false"},
		"a keyring":       {func(c *Config) { c.KeyringFile = file }, "true false"},
		"off":             {func(c *Config) { c.Encryption = off }, "false true"},
		"no such keyring": {func(c *Config) { c.KeyringFile = file + ".missing" }, "error"},
		"an invalid port": {func(c *Config) { c.Bind = ":65536" }, "error"},
	} {
		var log strings.Builder
		cfg := Default()
		c.edit(&cfg)

		source, err := cfg.Source(discovery.Sidecar{
			ID: "a", Log: slog.New(slog.NewTextHandler(&log, nil)), Addrs: func() []string { return nil },
			Keys: func(string) [][]byte { return [][]byte{make([]byte, keyring.KeyLen)} },
		})

		got := "error"
		if err == nil && source.SelfOptional && source.ListenFor == 2*time.Second {
			got = fmt.Sprint(source.Describe().Config["encrypted"], " ", strings.Contains(log.String(), "not encrypted"))
		}
		if got != c.want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, c.want)
		}
	}
}

func TestTheLibraryKeepsFailedNodesForForgetAfterAndLeavesQuickly(t *testing.T) {
	tombstones := map[time.Duration]time.Duration{time.Minute: time.Minute, 2 * time.Hour: time.Hour}
	for forgetAfter, tombstone := range tombstones {
		g := newCluster(t).build(three[0], func(c *Config) { c.ForgetAfter = forgetAfter })
		g.tune = func(*serf.Config) {}

		c, err := g.config(&session{})

		if err != nil || c.ReconnectTimeout != forgetAfter || c.TombstoneTimeout != tombstone {
			t.Fatalf("forget_after: %v: got %+v (%v)", forgetAfter, c, err)
		}
		if c.BroadcastTimeout > time.Second || c.LeavePropagateDelay != 3*c.MemberlistConfig.GossipInterval {
			t.Errorf("leaving can take %v and %v", c.BroadcastTimeout, c.LeavePropagateDelay)
		}
		if c.EnableNameConflictResolution || !c.DisableCoordinates || c.Logger != c.MemberlistConfig.Logger {
			t.Errorf("the library has unused features, or its own log: %+v", c)
		}
	}
}

func TestTheGossipAddressComesFromTheFirstSettingThatHasOne(t *testing.T) {
	const all, unusable = "::", "127.0.0.1:65536"
	for _, c := range []struct{ advertise, bound, own, join, want string }{
		{"[::ffff:10.0.0.1]:1", "10.0.0.2", "10.0.0.3:3", "127.0.0.1:4", "10.0.0.1:1"},
		{"", "10.0.0.2", "10.0.0.3:3", "127.0.0.1:4", "10.0.0.2:7946"},
		{"", all, "10.0.0.3:3", "127.0.0.1:4", "10.0.0.3:7946"},
		{"", all, "name:3", "127.0.0.1:4", "127.0.0.1:7946"},
		{"", all, "name:3", unusable, "set advertise"},
	} {
		g := &Gossip{cfg: Config{Advertise: c.advertise, Join: []string{unusable, c.join}}, addrs: []string{c.own}}

		addr, err := g.advertise(t.Context(), netip.MustParseAddr(c.bound), 7946)

		if addr.String() != c.want && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v (%v)", c, addr, err)
		}
	}
}

func TestANodeKnowsItselfByItsAdvertisedAndItsBoundAddress(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		m := n.create(1)
		if others := m.withoutLive([]netip.AddrPort{at(1), m.transport.bound()}); len(others) > 0 {
			t.Errorf("it would contact %v", others)
		}
	})
	if !standsFor(netip.MustParseAddrPort("127.0.0.1:1"), netip.MustParseAddrPort("0.0.0.0:1")) {
		t.Error("a node that listens on all IPv4 addresses takes one of them for another node")
	}
}

func TestACommandRunsNextToTheSidecarOfItsMachine(t *testing.T) {
	w := newCluster(t)
	sidecar := w.start(three[0], nil)

	s, err := w.build("", func(c *Config) { c.Bind = w.hub }).start(t.Context(), &recorder{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	names := s.serf.LocalMember().Name + " " + sidecar.s.serf.LocalMember().Name
	if !strings.HasPrefix(names, "query.") || !strings.Contains(names, " test.") {
		t.Errorf("the names of the command and the sidecar are %s", names)
	}
}

// running runs a source until the test ends, and returns its sink and the number of its sessions.
func running(t *testing.T, g *Gossip) (sink *recorder, sessions *atomic.Int32) {
	sink = &recorder{}
	sessions = &atomic.Int32{}
	g.checkEvery = time.Millisecond
	g.tune = func(c *serf.Config) {
		trusting(c)
		sessions.Add(1)
	}
	var done sync.WaitGroup
	done.Go(func() {
		if err := g.Run(t.Context(), sink); err != nil {
			sink.Fail(err)
		}
	})
	t.Cleanup(done.Wait)
	return sink, sessions
}

func TestANodeStartsWithTheAddressTowardItsSeedsAndFollowsChanges(t *testing.T) {
	w := newCluster(t)
	g := w.build(three[0], func(c *Config) { c.Bind = w.hub })
	var addr atomic.Pointer[string]
	g.self.Toward = func([]netip.AddrPort) { addr.CompareAndSwap(nil, &three[1]) }
	g.self.Addrs = func() []string { return []string{*cmp.Or(addr.Load(), &three[0])} }

	sink, _ := running(t, g)
	await(t, "the first address", sink.keys, is(three[1]))

	addr.Store(&three[2])
	// The new session cannot know that the former address is gone.
	await(t, "the second address", sink.keys, is(three[1]+" "+three[2]))

	addr.Store(new(strings.Repeat("a", tagsMax)))
	await(t, "an error", sink.failed, contains("must also contain an address"))
}

func TestANodeThatHasStoppedGossipingFreesItsPortUntilARefresh(t *testing.T) {
	w := newCluster(t)
	w.start(three[0], nil)
	bind := freeport.Address(t)
	g := w.build(three[1], func(c *Config) {
		c.Bind = bind
		c.LeaveAfter = time.Millisecond
	})
	_, sessions := running(t, g)
	state := func() string {
		started := sessions.Load() // before the dial, so that a closed port means that these have ended
		conn, err := net.Dial("tcp", bind)
		if err == nil {
			conn.Close()
		}
		return fmt.Sprint("sessions: ", started, ", closed: ", err != nil)
	}

	await(t, "the end of the session", state, is("sessions: 1, closed: true"))
	g.Refresh()
	await(t, "the end of another", state, is("sessions: 2, closed: true"))
}

func TestLeavingWaitsForTheSessionUntilItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Gossip{dismiss: func() {}, active: make(chan struct{}, 1)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		g.leave(ctx)
		if len(g.active) > 0 || ctx.Err() != nil {
			t.Fatal("without a session, it waits, or blocks a later Run")
		}
		g.active <- struct{}{}
		g.leave(ctx)
		if ctx.Err() == nil {
			t.Error("it does not wait for the session")
		}
	})
}

func listenAt(t *testing.T, bind string, log io.Writer, advertiseErr error) (*transport, error) {
	t.Helper()
	advertise := func(uint16) (netip.AddrPort, error) { return netip.AddrPort{}, advertiseErr }
	return listen(t.Context(), netip.MustParseAddrPort(bind), slog.New(slog.NewTextHandler(log, nil)), advertise)
}

func TestAFailedStartLeavesThePortFree(t *testing.T) {
	addr := freeport.Address(t)
	taken, err := net.ListenPacket("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := listenAt(t, addr, io.Discard, nil); err == nil {
		t.Error("it starts without its UDP port")
	}
	taken.Close()
	if _, err := listenAt(t, addr, io.Discard, io.EOF); !errors.Is(err, io.EOF) {
		t.Errorf("without an address to advertise: %v", err)
	}
	if _, err := listenAt(t, "203.0.113.1:1", io.Discard, nil); err == nil || strings.Contains(err.Error(), "its own") {
		t.Errorf("on the address of another machine: %v", err)
	}

	tr, err := listenAt(t, addr, io.Discard, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Shutdown()
	if tr.bound().String() != addr {
		t.Errorf("it listens on %v, want only %s", tr.bound(), addr)
	}
}

func TestATransportLimitsItsConnectionsAndClosesThemAtItsEnd(t *testing.T) {
	var log strings.Builder
	tr, err := listenAt(t, "127.0.0.1:0", &log, nil)
	if err != nil {
		t.Fatal(err)
	}
	var far net.Conn
	for range streamsMax {
		var near net.Conn
		near, far = net.Pipe()
		tr.track(near)
	}
	wantClosed := func(what string, conn net.Conn) {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("%s is not closed: %v", what, err)
		}
	}

	for range 2 {
		extra, err := net.Dial("tcp", tr.bound().String())
		if err != nil {
			t.Fatal(err)
		}
		wantClosed("an incoming connection beyond the limit", extra)
		extra.Close()
	}
	if _, err := tr.DialTimeout(tr.bound().String(), time.Minute); err == nil {
		t.Error("it opens a connection beyond the limit")
	}

	_ = tr.Shutdown()
	wantClosed("an open connection", far)
	if late, _ := net.Pipe(); tr.track(late) != nil || !strings.Contains(log.String(), "too many connections") {
		t.Errorf("it takes a connection after its end, or has not warned: %s", &log)
	}
}

func TestATransportIgnoresEmptyPacketsAndEndsAlthoughTheLibraryDoesNotRead(t *testing.T) {
	tr, err := listenAt(t, "127.0.0.1:0", io.Discard, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Shutdown()
	for _, text := range []string{"", "first", "never read"} {
		if _, err := tr.WriteTo([]byte(text), tr.bound().String()); err != nil {
			t.Fatal(err)
		}
	}
	if got := string((<-tr.PacketCh()).Buf); got != "first" {
		t.Errorf("the first packet is %q", got)
	}

	if _, err := tr.DialTimeout(tr.bound().String(), time.Minute); err != nil {
		t.Fatal(err)
	}
	await(t, "both ends of the connection", func() string {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		return fmt.Sprint(len(tr.open))
	}, is("2"))
}

// exhausted is a listener of a process that has no file descriptors left.
type exhausted struct{ net.Listener }

func (exhausted) Accept() (net.Conn, error) { return nil, syscall.EMFILE }

func TestAPortThatCannotAcceptIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		(&transport{ctx: ctx, tcp: exhausted{}, log: slog.New(slog.NewTextHandler(&log, nil))}).accept()

		if strings.Count(log.String(), "retrying") != 1 {
			t.Errorf("the log is %q", &log)
		}
	})
}
