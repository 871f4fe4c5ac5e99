package gossip

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/discoverytest"
	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/testing/quick"
)

func TestMain(m *testing.M) { quick.RunWaiting(m) }

var three = []string{"10.1.2.1:7000", "10.1.2.2:7000", "10.1.2.3:7000"}

func TestContract(t *testing.T) {
	discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
		w := newCluster(t)
		g := w.build("10.9.9.9:7000", nil)
		var current []string
		set := func(addrs ...string) {
			for _, addr := range current {
				if !slices.Contains(addrs, addr) { // a node that is still alone would leave without a message
					await(t, "that the node that will leave knows the hub", w.candidates(addr), contains(three[0]))
				}
			}
			current = addrs
			w.set(addrs...)
		}
		hang := func(asked func()) func() {
			w.killAll()
			stop := listenSilently(t, w.hub, asked)
			return func() {
				stop()
				w.set(current...)
			}
		}
		amongSilentSeeds := func() func() {
			g.checkEvery = 20 * time.Millisecond
			g.tune = withTimeout(time.Hour)
			g.cfg.Advertise = "127.0.0.1:1"
			g.lookUp = func(context.Context, string) ([]netip.AddrPort, error) {
				return []netip.AddrPort{netip.MustParseAddrPort(g.cfg.Advertise), netip.MustParseAddrPort(w.hub)}, nil
			}
			return hang(func() {})
		}
		return discoverytest.Harness{
			Hang: hang, Vacate: []discoverytest.Fault{amongSilentSeeds}, Withdraws: true, Open: discoverytest.OpenFiles,
			SetTimeout: func(d time.Duration) {
				g.checkEvery = d / 2
				g.tune = withTimeout(d)
			},
			Strategy: g, Refresh: g.Refresh, Set: set, Close: w.killAll, BreakWays: 3,
			Break: func(way int) {
				w.killAll()
				switch way {
				case 1: // another cluster with another key uses the address
					w.key = 2
					w.start("10.8.8.8:7000", nil)
				case 2: // another cluster with the same key
					w.name = "market"
					w.start("10.8.8.8:7000", nil)
				}
			},
			Mend: func() {
				w.killAll()
				w.key, w.name = 1, "shop"
				w.set(current...)
			},
		}
	})
}

func withTimeout(d time.Duration) func(*serf.Config) {
	return func(c *serf.Config) {
		fast(c)
		c.MemberlistConfig.TCPTimeout = d
	}
}

// listenSilently accepts connections and never responds.
func listenSilently(t *testing.T, addr string, asked func()) (stop func()) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			asked()
			go func() {
				defer conn.Close()
				io.Copy(io.Discard, conn)
			}()
		}
	}()
	return func() { l.Close() }
}

func TestAConnectionThatIsResetBeforeItsLabelFreesItsPlace(t *testing.T) {
	tr := &transport{ctx: t.Context(), open: map[*stream]struct{}{}}
	near, far := net.Pipe()
	far.Close()
	if _, err := tr.track(near).Write([]byte("label")); err == nil || len(tr.open) > 0 {
		t.Errorf("got the error %v and %d open connections, want an error and none", err, len(tr.open))
	}
}

// The next attempt to join would also end the failure, so the test delays it for an hour.
func TestTheReturnOfTheKeyringEndsItsFailure(t *testing.T) {
	g := newCluster(t).build(three[0], func(c *Config) {
		c.Join = nil
		c.RejoinEvery = time.Hour
	})
	g.checkEvery = 10 * time.Millisecond
	var isLost atomic.Bool
	g.ring, _ = keyring.Open("", func() [][]byte {
		if isLost.Load() {
			return nil
		}
		return [][]byte{make([]byte, keyring.KeyLen)}
	})
	m, err := discovery.New([]discovery.Source{{Name: "gossip", Strategy: g}}, discovery.Default(), g.log)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)

	for _, want := range []string{"ok", "failing", "ok"} {
		isLost.Store(want == "failing")
		await(t, "the state "+want, func() string { return string(m.Sources()[0].State) }, is(want))
	}
}

// candidates returns the candidates of a member.
func (w *cluster) candidates(addr string) func() string { return w.members[addr].sink.keys }

func TestANodeThatLeavesIsWithdrawnAndAFailedOneIsNot(t *testing.T) {
	w := newCluster(t)
	w.set(three...)
	await(t, "all three", w.candidates(three[0]), is(strings.Join(three, " ")))
	await(t, "that the node that will leave knows the hub", w.candidates(three[2]), contains(three[0]))
	w.kill(three[1])
	await(t, "a failure", w.candidates(three[0]), is(three[0]+" "+three[1]+"! "+three[2]))
	w.leave(three[2])
	await(t, "a withdrawal", w.candidates(three[0]), is(three[0]+" "+three[1]+"!"))
	await(t, "a failure, because no other node is left", w.members[three[0]].sink.failed, contains("no node responded"))
}

func TestANodeCanLeaveTheGossipBeforeItStops(t *testing.T) {
	w := newCluster(t)
	w.start(three[0], nil)
	g := w.build(three[1], nil)
	g.tune = trusting
	sink := &recorder{}
	ended := make(chan error, 1)
	go func() { ended <- g.Run(t.Context(), sink) }()
	t.Cleanup(func() { <-ended })
	await(t, "that it knows the hub", sink.keys, contains(three[0]))
	await(t, "that the hub knows it", w.candidates(three[0]), contains(three[1]))
	g.leave(t.Context())
	await(t, "its withdrawal", w.candidates(three[0]), is(three[0]))
	if len(ended) > 0 {
		t.Error("Run has returned, so discovery would start it again")
	}
}

func TestANodeThatJoinsTwoGroupsConnectsThem(t *testing.T) {
	w := newCluster(t)
	w.start(three[0], nil) // the hub
	lone := w.start(three[1], func(c *Config) { c.Join = nil })
	w.start(three[2], func(c *Config) { c.Join = []string{lone.s.transport.advertised.String()} })
	await(t, "the other half", w.candidates(three[2]), is(three[1]+" "+three[2]))
	bridge := "10.1.2.9:7000"
	w.start(bridge, func(c *Config) { c.Join = []string{w.hub, lone.s.transport.advertised.String()} })
	await(t, "all four", w.candidates(three[0]), is(strings.Join(three, " ")+" "+bridge))
}

func TestTheSnapshotIsUsedIfNoNodeInJoinResponds(t *testing.T) {
	w := newCluster(t)
	file := filepath.Join(t.TempDir(), "snapshot")
	keep := func(c *Config) { c.SnapshotFile = file }
	w.set(three[0], three[1])
	w.start(three[2], keep)
	await(t, "all three", w.candidates(three[2]), is(strings.Join(three, " ")))
	w.leave(three[2])
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the snapshot: %v, %v", info, err)
	}
	w.kill(three[0]) // the contact
	m := w.start(three[2], func(c *Config) { keep(c); c.Bind = "127.0.0.1:0" })
	await(t, "the node in the snapshot", m.sink.keys, contains(three[1]+" "+three[2]))
}

func TestLeaveAfterStopsTheGossipAndKeepsTheCandidates(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	settle := func(c *Config) { c.LeaveAfter = time.Second }
	hub := w.start(three[0], settle)
	g := w.build(three[1], settle)
	g.tune = trusting
	sink := &recorder{}
	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	done.Go(func() { _ = g.Run(ctx, sink) })
	await(t, "the hub", sink.keys, is(three[0]+" "+three[1]))
	await(t, "that the hub knows the node", w.candidates(three[0]), is(three[0]+" "+three[1]))
	if hub.s.mayLeave(ctx, time.Now().Add(-time.Hour)) {
		t.Error("a node in join may leave")
	}
	await(t, "that the node leaves", w.candidates(three[0]), is(three[0]))
	if got := sink.keys(); got != three[0]+" "+three[1] {
		t.Errorf("after leaving: %s", got)
	}
	g.Refresh()
	await(t, "that Refresh makes it join again", w.candidates(three[0]), is(three[0]+" "+three[1]))
	cancel()
	done.Wait()
}

// Serf itself considers a node failed if it exchanges its state with another one while it leaves.
func TestANodeThatExchangesItsStateWhileItLeavesIsWithdrawn(t *testing.T) {
	w := newCluster(t)
	run := func(addr string, tune func(*serf.Config), edit func(*Config)) (sink *recorder, stop func()) {
		g := w.build(addr, edit)
		g.tune = func(c *serf.Config) { fast(c); tune(c) }
		sink = &recorder{}
		ctx, cancel := context.WithCancel(t.Context())
		var done sync.WaitGroup
		done.Go(func() { _ = g.Run(ctx, sink) })
		return sink, func() { cancel(); done.Wait() }
	}
	hub, stop := run(three[0], func(c *serf.Config) { c.MemberlistConfig.PushPullInterval = 10 * time.Millisecond }, func(c *Config) { c.Bind = w.hub })
	defer stop()
	for range 10 {
		node, leave := run(three[1], func(c *serf.Config) {
			c.LeavePropagateDelay, c.BroadcastTimeout = 0, time.Minute
			c.MemberlistConfig.ProbeInterval = time.Hour              // a node that considers the hub failed does not leave
			c.MemberlistConfig.GossipInterval = 50 * time.Millisecond // time for a slow machine to receive a message before the next one
		}, nil)
		await(t, "the node", hub.keys, is(three[0]+" "+three[1]))
		await(t, "that the node knows the hub", node.keys, contains(three[0]))
		leave()
		await(t, "that the node leaves", hub.keys, is(three[0]))
	}
}

func TestMessagesOfOtherClustersAreRejectedAndCounted(t *testing.T) {
	for what, tt := range map[string]struct {
		change func(*cluster)
		want   string
	}{
		countForeign:     {func(w *cluster) { w.name = "market" }, "same cluster"},
		countUndecrypted: {func(w *cluster) { w.key = 2 }, "no installed keys could decrypt"},
	} {
		t.Run(what, func(t *testing.T) {
			w := newCluster(t)
			hub := w.start(three[0], nil)
			tt.change(w)
			other := w.start(three[1], nil)
			await(t, "an error", other.sink.failed, contains(tt.want))
			await(t, "that it is counted", func() string { return fmt.Sprint(hub.g.Counters()[what] > 0) }, is("true"))
			if got := hub.sink.keys(); got != three[0] {
				t.Errorf("the other cluster is listed: %s", got)
			}
		})
	}
}

func TestKeysCanBeChanged(t *testing.T) {
	w := newCluster(t)
	file := filepath.Join(t.TempDir(), "keys")
	write := func(keys ...byte) {
		var text string
		for _, b := range keys {
			text += base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, keyring.KeyLen)) + "\n"
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(1)
	hub := w.start(three[0], nil)
	ring, err := keyring.Open(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	hub.s.ring = ring
	write(2, 1)
	hub.s.reloadKeys()
	if got := hub.s.keys.GetPrimaryKey(); got[0] != 2 || len(hub.s.keys.GetKeys()) != 2 {
		t.Errorf("encrypting with key %d of %d", got[0], len(hub.s.keys.GetKeys()))
	}
	write(2, 1, 3, 4, 5)
	hub.s.reloadKeys()
	write(2)
	hub.s.reloadKeys()
	if got := hub.s.keys.GetKeys(); len(got) != 1 || got[0][0] != 2 {
		t.Errorf("the old keys were not all removed: %d keys", len(got))
	}
	w.key = 2
	w.start(three[1], nil)
	await(t, "a node with the new key", w.candidates(three[0]), is(three[0]+" "+three[1]))
}

func TestAPortInUseIsAnError(t *testing.T) {
	w := newCluster(t)
	w.start(three[0], nil)
	g := w.build(three[1], func(c *Config) { c.Bind = w.hub })
	err := g.Run(t.Context(), &recorder{})
	if err == nil || !strings.Contains(err.Error(), "its own address or port in bind") {
		t.Errorf("got %v", err)
	}
}

func TestErrorsInTheConfigurationNameTheKey(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"join: must have at most 64 entries, not 65; a few nodes that are usually running are enough": func(c *Config) { c.Join = slices.Repeat([]string{"a:1"}, 65) },
		`join[0]: address "a"`:                                                                            func(c *Config) { c.Join = []string{"a"} },
		`bind: must be ip:port or :port, not "a:1"`:                                                       func(c *Config) { c.Bind = "a:1" },
		`bind: must be ip:port or :port, not "7946"`:                                                      func(c *Config) { c.Bind = "7946" },
		`advertise: must be an ip:port that other nodes can connect to, not "0.0.0.0:1"`:                  func(c *Config) { c.Advertise = "0.0.0.0:1" },
		"keyring_file: requires encryption: auto":                                                         func(c *Config) { c.Encryption, c.KeyringFile = off, "x" },
		"leave_after: requires join, because only the nodes listed there remain for new nodes to contact": func(c *Config) { c.LeaveAfter = time.Minute },
	} {
		cfg := Default()
		if err := cfg.Validate(); err != nil {
			t.Fatal(err)
		}
		edit(&cfg)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want it to contain %q", err, want)
		}
		if _, err := New(cfg, discovery.Sidecar{}, nil); err == nil {
			t.Errorf("the source starts despite the error %q", want)
		}
	}
}
