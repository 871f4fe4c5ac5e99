// Package gossip finds nodes with the gossip protocol of HashiCorp Serf: a node that knows one other node learns all of them. It
// needs a port of its own, TCP and UDP. A node that shuts down is removed; a node that only stops responding is kept.
//
// The package uses Serf only for the list of members. It sends no events and no queries, and it never removes another member.
// When Run returns, the port is free and all connections are closed; a probe of the library that waits for a response ends within
// one probe interval.
package gossip

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/base/idle"
)

// manyMembers is the number of members above which a warning about the traffic is logged.
const manyMembers = 1000

// Gossip is the strategy.
type Gossip struct {
	cfg     Config
	self    discovery.Sidecar
	ring    *keyring.Ring // nil: no encryption
	mark    string        // identifies the cluster in labels and tags
	log     *slog.Logger
	library *libraryLog
	refresh chan struct{} // capacity 1

	wanted  context.Context // ends with leave
	dismiss context.CancelFunc
	active  chan struct{} // has a value during takePart; capacity 1

	tune       func(*serf.Config) // tests change timers of the library with it
	checkEvery time.Duration      // tests shorten it

	lookUp func(ctx context.Context, entry string) ([]netip.AddrPort, error)

	mu      sync.Mutex         // guards seeds and fellows
	fellows []string           // see FellowSeeds
	seeds   [][]netip.AddrPort // the last addresses of each entry of join

	// Only Run uses the fields below.
	addrs   []string          // addresses of this node in the current session
	tags    map[string]string // nil for a command that only queries the source
	session int               // number of the current session
	tracker tracker
	warned  bool // the warning about many members was logged
}

// New returns the strategy. Without a ring, the gossip is not encrypted.
func New(cfg Config, self discovery.Sidecar, ring *keyring.Ring) (*Gossip, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	if ring == nil {
		self.Log.Warn("gossip is not encrypted; anyone who can reach its port can read and add addresses")
	}
	cfg.ForgetAfter = cmp.Or(cfg.ForgetAfter, forgetAfterDefault)
	mark := markOf(self.Cluster)
	g := &Gossip{
		cfg: cfg, self: self, ring: ring, mark: mark, log: self.Log, library: newLibraryLog(self.Log),
		refresh: make(chan struct{}, 1), active: make(chan struct{}, 1), tune: func(*serf.Config) {},
		tracker: tracker{mark: mark, forgetAfter: cfg.ForgetAfter, known: map[string]known{}},
		seeds:   make([][]netip.AddrPort, len(cfg.Join)), lookUp: lookUp, checkEvery: checkEvery,
	}
	g.wanted, g.dismiss = context.WithCancel(context.Background())
	if len(self.Addrs()) == 0 { // the node gets one before Run
		return g, nil
	}
	return g, g.updateAddrs()
}

// markOf returns a hash of the name of a cluster. The gossip does not contain the name itself.
func markOf(cluster string) string {
	sum := sha256.Sum256([]byte("starling gossip " + cluster))
	return hex.EncodeToString(sum[:8])
}

// Refresh contacts other nodes now. If this node has stopped gossiping because of leave_after, it starts again. Refresh does not
// block.
func (g *Gossip) Refresh() { idle.Wake(g.refresh) }

// Describe returns the settings of the source and the permissions that it needs.
func (g *Gossip) Describe() discovery.Description {
	return discovery.Description{
		Config: map[string]string{
			"join": strings.Join(g.cfg.Join, " "), "bind": g.cfg.Bind, "profile": g.cfg.Profile,
			"encrypted": fmt.Sprint(g.ring != nil), "label": g.cfg.Label, "leave_after": g.cfg.LeaveAfter.String(),
		},
		Rights: []string{"listen on " + g.cfg.Bind + " (TCP and UDP)", "connect to the same port of all other nodes"},
	}
}

// Counters returns the numbers of joins, failed_joins, foreign_label (rejected packets and connections of other clusters),
// undecryptable packets and other library_errors.
func (g *Gossip) Counters() map[string]uint64 { return g.library.counters() }

// Run takes part in the gossip until ctx ends, and then leaves it.
func (g *Gossip) Run(ctx context.Context, sink discovery.Sink) error {
	err := g.takePart(ctx, sink)
	if err == nil {
		<-ctx.Done() // a source that returns earlier has failed
	}
	return err
}

// leave implements discovery.Source.Leave.
func (g *Gossip) leave(ctx context.Context) {
	g.dismiss()
	select {
	case g.active <- struct{}{}:
		<-g.active
	case <-ctx.Done():
	}
}

// takePart runs sessions until ctx ends or leave is called.
func (g *Gossip) takePart(ctx context.Context, sink discovery.Sink) error {
	g.active <- struct{}{}
	defer func() { <-g.active }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.wanted, cancel)() //nolint:contextcheck // either context ends the sessions
	_, _ = g.resolve(ctx, lookupTimeout)        // only for the address of this node; the session reports the error
	for ctx.Err() == nil {
		if err := g.updateAddrs(); err != nil {
			return err
		}
		s, err := g.start(ctx, sink)
		if err != nil {
			return err
		}
		s.run(ctx)
		s.stop()
		if ctx.Err() == nil && !g.moved() { // leave_after
			select {
			case <-ctx.Done():
			case <-g.refresh:
			}
		}
	}
	return nil
}

// updateAddrs sets the addresses and tags for the next session.
func (g *Gossip) updateAddrs() (err error) {
	g.addrs = g.self.Addrs()
	if g.tags, err = newTags(g.mark, g.self, g.addrs); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

// moved reports whether the addresses of this node have changed since the session started. Serf cannot change them, so another
// session is necessary.
func (g *Gossip) moved() bool { return !slices.Equal(g.addrs, g.self.Addrs()) }

// start starts the next session. It does not contact other nodes.
func (g *Gossip) start(ctx context.Context, sink discovery.Sink) (*session, error) {
	g.session++
	bind, err := parseBind(g.cfg.Bind)
	if err != nil {
		panic(err) // Validate has parsed it
	}
	if g.self.ID == "" { // a command: the sidecar of this machine can use the port
		bind = netip.AddrPortFrom(bind.Addr(), 0)
	}
	advertise := func(port uint16) (netip.AddrPort, error) { return g.advertise(ctx, bind.Addr(), port) }
	t, err := listen(ctx, bind, g.log, advertise)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	s := &session{
		Gossip: g, sink: sink, transport: t,
		// Serf blocks if the channel is full, also after the session. Its own queue has 1024 events.
		events: make(chan serf.Event, 2048), joinNow: make(chan struct{}, 1),
	}
	conf, err := g.config(s)
	if err == nil {
		s.serf, err = serf.Create(conf)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("gossip: %w", err), t.Shutdown())
	}
	s.keys = conf.MemberlistConfig.Keyring
	return s, nil
}

// config returns the configuration of the library.
func (g *Gossip) config(s *session) (*serf.Config, error) {
	m := map[string]func() *memberlist.Config{
		lan: memberlist.DefaultLANConfig, wan: memberlist.DefaultWANConfig, local: memberlist.DefaultLocalConfig,
	}[g.cfg.Profile]()
	m.Transport = s.transport
	m.Logger = slog.NewLogLogger(g.library, slog.LevelDebug)
	if g.cfg.Label == auto {
		m.Label = "starling " + g.mark
	}
	if g.ring != nil {
		keys := g.ring.Keys()
		ring, err := memberlist.NewKeyring(keys, keys[0])
		if err != nil {
			return nil, err
		}
		m.Keyring = ring
	}
	conf := serf.DefaultConfig()
	conf.MemberlistConfig = m
	conf.NodeName = g.newName()
	conf.Tags = g.tags
	conf.EventCh = s.events
	conf.LogOutput, conf.Logger = nil, m.Logger
	conf.EnableNameConflictResolution = false // it ends the library if another node has the same name
	conf.DisableCoordinates = true            // not used
	conf.ReconnectTimeout = g.cfg.ForgetAfter
	conf.TombstoneTimeout = min(g.cfg.ForgetAfter, time.Hour) // names are never used again
	conf.BroadcastTimeout = time.Second
	conf.LeavePropagateDelay = 3 * m.GossipInterval
	g.tune(conf)
	return conf, nil
}

// newName returns a new name for each session. With a name that was used before, Serf would see a conflict or a node that moved.
func (g *Gossip) newName() string {
	name := g.self.Name
	if g.self.ID == "" {
		name = "query"
	}
	return name + "." + strings.ToLower(rand.Text()[:12])
}

// advertise returns the address that other nodes use for gossip with this node: the configured one, or else the address of the
// overlay, or else the local address of packets to the first node in join.
func (g *Gossip) advertise(ctx context.Context, bound netip.Addr, port uint16) (netip.AddrPort, error) {
	if g.cfg.Advertise != "" {
		ap := netip.MustParseAddrPort(g.cfg.Advertise) // Validate has parsed it
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port()), nil
	}
	if !bound.IsUnspecified() {
		return netip.AddrPortFrom(bound.Unmap(), port), nil
	}
	for _, a := range g.addrs {
		if ap, err := netip.ParseAddrPort(a); err == nil {
			return netip.AddrPortFrom(ap.Addr().Unmap(), port), nil
		}
	}
	for _, a := range g.cfg.Join {
		var d net.Dialer
		conn, err := d.DialContext(ctx, "udp", a) // reads the routing table and sends nothing
		if err != nil {
			continue
		}
		ap, err := netip.ParseAddrPort(conn.LocalAddr().String())
		_ = conn.Close() // nothing was sent
		if err == nil {
			return netip.AddrPortFrom(ap.Addr().Unmap(), port), nil
		}
	}
	return netip.AddrPort{}, discovery.Classed(discovery.Misconfigured, "cannot determine the address that other nodes should use for gossip; set advertise")
}
