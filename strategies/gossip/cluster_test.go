package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/testing/freeport"
)

// fast makes the timers of the library much shorter.
func fast(c *serf.Config) {
	m := c.MemberlistConfig
	m.ProbeInterval, m.ProbeTimeout = 50*time.Millisecond, 30*time.Millisecond
	m.SuspicionMult, m.SuspicionMaxTimeoutMult, m.AwarenessMaxMultiplier = 2, 1, 1
	m.GossipInterval, m.PushPullInterval = 10*time.Millisecond, time.Second
	c.BroadcastTimeout, c.LeavePropagateDelay = 300*time.Millisecond, 50*time.Millisecond
	c.ReconnectInterval = time.Hour // the tests are about the joins of this package
	c.ReapInterval = 100 * time.Millisecond
}

// trusting is like fast for a node that sends no probes. Otherwise a slow machine makes the hub look failed, and a node that is alone
// ends without a message.
func trusting(c *serf.Config) {
	fast(c)
	c.MemberlistConfig.ProbeInterval = time.Hour
}

// cluster is a group of members on this machine. The first one listens on hub, which the others join.
type cluster struct {
	t       *testing.T
	hub     string
	name    string // of the cluster
	key     byte
	members map[string]*member // by the overlay's address

	lookUp func(context.Context, string) ([]netip.AddrPort, error)
}

type member struct {
	g      *Gossip
	s      *session
	sink   *recorder
	cancel context.CancelFunc
	done   chan struct{}
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	w := &cluster{t: t, hub: freeport.Address(t), name: "shop", key: 1, members: map[string]*member{}}
	w.lookUp = lookUp
	t.Cleanup(w.killAll)
	return w
}

func (w *cluster) config() Config {
	c := Default()
	c.Profile, c.Bind, c.Join = local, "127.0.0.1:0", []string{w.hub}
	c.RejoinEvery = time.Second
	return c
}

// build returns a strategy for a node with the given address, or for a command if addr is empty.
func (w *cluster) build(addr string, edit func(*Config)) *Gossip {
	w.t.Helper()
	cfg := w.config()
	if edit != nil {
		edit(&cfg)
	}
	self := discovery.Sidecar{
		Cluster: w.name, Name: "test", Zone: "z1", Log: slog.New(slog.DiscardHandler), Addrs: func() []string { return []string{addr} },
	}
	if addr != "" {
		self.ID = "id-of-" + addr
	}
	ring, err := keyring.Open("", func() [][]byte { return [][]byte{bytes.Repeat([]byte{w.key}, keyring.KeyLen)} })
	if err != nil {
		w.t.Fatal(err)
	}
	g, err := New(cfg, self, ring)
	if err != nil {
		w.t.Fatal(err)
	}
	g.tune = fast
	g.lookUp = w.lookUp
	return g
}

// start starts a member. The first one listens on hub.
func (w *cluster) start(addr string, edit func(*Config)) *member {
	w.t.Helper()
	isHub := !slices.ContainsFunc(w.list(), func(m *member) bool { return m.s.transport.advertised.String() == w.hub })
	m := &member{sink: &recorder{}, done: make(chan struct{})}
	m.g = w.build(addr, func(c *Config) {
		if isHub {
			c.Bind = w.hub
		}
		if edit != nil {
			edit(c)
		}
	})
	if !isHub {
		m.g.tune = trusting
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	var err error
	if m.s, err = m.g.start(ctx, m.sink); err != nil {
		w.t.Fatal(err)
	}
	go func() {
		m.s.run(ctx)
		close(m.done)
	}()
	w.members[addr] = m
	return m
}

func (w *cluster) list() []*member {
	var list []*member
	for _, m := range w.members {
		list = append(list, m)
	}
	return list
}

// kill stops a member without a message to the others.
func (w *cluster) kill(addr string) {
	m := w.members[addr]
	delete(w.members, addr)
	m.cancel()
	<-m.done
	_ = m.s.serf.Shutdown()
	m.s.joiner.Wait()
}

// leave stops a member, which leaves the gossip.
func (w *cluster) leave(addr string) {
	m := w.members[addr]
	delete(w.members, addr)
	m.cancel()
	<-m.done
	m.s.stop()
}

func (w *cluster) killAll() {
	for addr := range w.members {
		w.kill(addr)
	}
}

// set starts and stops members until exactly these are running.
func (w *cluster) set(addrs ...string) {
	for addr := range w.members {
		if !slices.Contains(addrs, addr) {
			w.leave(addr)
		}
	}
	for _, a := range addrs {
		if w.members[a] == nil {
			w.start(a, nil)
		}
	}
}

// recorder is a sink that keeps the candidates and the failures.
type recorder struct {
	mu    sync.Mutex // guards the rest
	last  map[string]discovery.Candidate
	fails []string
}

func (r *recorder) Observe(o discovery.Observation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]discovery.Candidate{}
	}
	switch o := o.(type) {
	case discovery.Partial:
		for _, c := range o.Candidates {
			r.last[c.Key] = c
		}
	case discovery.Delta:
		for _, k := range o.Withdrawn {
			delete(r.last, k)
		}
	case discovery.Complete:
		panic("unexpected complete observation")
	}
}

func (r *recorder) Fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fails = append(r.fails, err.Error())
}

// keys returns the keys of the candidates; a failed node has a "!".
func (r *recorder) keys() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var keys []string
	for k, c := range r.last {
		if c.Ready == discovery.No {
			k += "!"
		}
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func (r *recorder) failed() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.fails, "\n")
}

// await waits until want returns true. Only a bug makes that take two minutes.
func await(t *testing.T, what string, have func() string, want func(string) bool) {
	t.Helper()
	deadline := time.NewTimer(2 * time.Minute)
	defer deadline.Stop()
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for {
		got := have()
		if want(got) {
			return
		}
		select {
		case <-again.C:
		case <-deadline.C:
			t.Fatalf("not within two minutes: %s; got %s", what, got)
		}
	}
}

func is(want string) func(string) bool { return func(s string) bool { return s == want } }
func contains(want string) func(string) bool {
	return func(s string) bool { return strings.Contains(s, want) }
}
