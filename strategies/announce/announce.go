// Package announce finds nodes on the same network segment without any address to start with. Each node sends encrypted
// announcements by UDP multicast or broadcast.
//
// Packets that cannot be decrypted are ignored, and no packet is answered. Source addresses of packets are not used. A node with a
// key can announce any address, but the handshake of the overlay decides which node is a member. An attacker can replay a packet to a
// node that has just started, for up to five minutes after the packet was sent. The node then tries an old address.
package announce

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	mrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/base/idle"
)

const (
	reportDelay = 100 * time.Millisecond // changes during this time are reported together
	checkEvery  = 5 * time.Second        // interval at which keys and interfaces are checked
	// warnGap is the minimum time between two warnings about packets.
	warnGap = time.Minute
	// decryptMax is how many packets are decrypted per second, which takes about 10 µs for each. Further packets are dropped. Lost
	// announcements are repeated.
	decryptMax = 2000
)

// Announce is the strategy.
type Announce struct {
	cfg     Config
	self    discovery.Sidecar
	ring    *keyring.Ring
	log     *slog.Logger
	refresh chan struct{}                                  // capacity 1
	open    func(context.Context, Config) (network, error) // tests replace it

	// Only Run uses the following fields.
	core      *core
	known     map[string]discovery.Candidate
	warned    time.Time
	second    time.Time // start of the current second
	decrypted int       // packets that were decrypted in it

	mu     sync.Mutex // guards counts
	counts map[string]uint64
}

// Names of further counters.
const (
	sent       = "sent"
	unopened   = "unopened"
	malformed  = "malformed"
	flooded    = "flooded"
	unsent     = "unsent"
	unreadable = "keyring_errors"
)

var countNames = []string{accepted, ourOwn, repeated, skewed, contradictory, tooMany, invalid, sent, unopened, malformed, flooded, unsent, unreadable}

// New returns the strategy. self describes the local node in its announcements. ring must contain a key.
func New(cfg Config, self discovery.Sidecar, ring *keyring.Ring) (*Announce, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("announce: %w", err)
	}
	return &Announce{
		cfg: cfg, self: self, ring: ring, log: self.Log, refresh: make(chan struct{}, 1), open: openSockets,
		known: map[string]discovery.Candidate{}, counts: map[string]uint64{},
	}, nil
}

// Refresh reports all known nodes again. It does not block.
func (a *Announce) Refresh() {
	idle.Wake(a.refresh)
}

// Describe returns the settings of the source and the permissions that it needs.
func (a *Announce) Describe() discovery.Description {
	where := "all interfaces"
	if len(a.cfg.Interfaces) > 0 {
		where = strings.Join(a.cfg.Interfaces, " ")
	}
	return discovery.Description{
		Config: map[string]string{
			"mode": a.cfg.Mode, "interfaces": where, "family": a.cfg.Family, "port": fmt.Sprint(a.cfg.Port), "every": a.cfg.Every.String(),
		},
		Rights: []string{fmt.Sprintf("send and receive udp port %d by %s on the segment", a.cfg.Port, a.cfg.Mode)},
	}
}

// Counters returns how often the keyring could not be read (keyring_errors), and the number of packets by result: sent, unsent, accepted,
// own, repeated (a replay, or a copy over the other IP version), unopened (another key or cluster), skewed (the clocks differ by more
// than five minutes), malformed, contradictory, too_many (other nodes), invalid (no valid address) and flooded.
func (a *Announce) Counters() map[string]uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := make(map[string]uint64, len(countNames))
	for _, name := range countNames {
		all[name] = a.counts[name]
	}
	return all
}

func (a *Announce) count(what string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.counts[what]++
}

// Run sends and receives announcements until ctx ends.
func (a *Announce) Run(ctx context.Context, sink discovery.Sink) error {
	if a.self.ID != "" && len(a.self.Addrs()) == 0 {
		return errors.New("announce: this node has no address to announce")
	}
	conn, err := a.open(ctx, a.cfg)
	if err != nil {
		return err
	}
	defer conn.close()
	if a.core == nil {
		me := announcement{node: a.self.ID, name: a.self.Name, zone: a.self.Zone, addrs: a.self.Addrs()}
		_, _ = rand.Read(me.boot[:]) // never fails: crypto/rand ends the process instead
		a.core = newCore(time.Now(), a.cfg.Every, a.cfg.copies(), me, mrand.New(mrand.NewPCG(mrand.Uint64(), mrand.Uint64())))
	}
	a.loop(ctx, conn, sink)
	if bye, ok := a.core.leave(time.Now()); ok && a.self.ID != "" {
		_ = a.transmit(conn, bye) // if it is lost, the other nodes remove this one later
	}
	return nil
}

// loop handles packets, timers and requests until ctx ends.
func (a *Announce) loop(ctx context.Context, conn network, sink discovery.Sink) {
	r := &reporter{Announce: a, sink: sink, full: len(a.known) > 0}
	r.health(&r.scanErr, conn.rescan())
	tick := time.Tick(checkEvery)
	announce := time.NewTimer(0)
	defer announce.Stop()
	report := time.NewTimer(a.cfg.Every + time.Second) // the first report of a command, see ready
	defer report.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case d := <-conn.packets():
			a.receive(time.Now(), d)
		case <-announce.C:
			if msg, ok := a.core.tick(time.Now()); ok {
				r.health(&r.sendErr, a.transmit(conn, msg))
			}
			announce.Reset(time.Until(a.core.deadline()))
		case <-tick:
			r.health(&r.scanErr, conn.rescan())
			r.health(&r.keysErr, a.reloadKeys())
		case <-a.refresh:
			r.full = true
		case <-report.C:
			r.due, r.reported = false, true
			r.report()
		}
		if r.pending() && !r.due && r.ready() {
			r.due = true
			report.Reset(reportDelay)
		}
	}
}

// receive handles a packet.
func (a *Announce) receive(now time.Time, d datagram) {
	if now.Sub(a.second) >= time.Second {
		a.second, a.decrypted = now, 0
	}
	if a.decrypted++; a.decrypted > decryptMax {
		a.count(flooded)
		return
	}
	msg, err := open(a.ring.Keys(), a.self.Cluster, d.data)
	switch {
	case errors.Is(err, errBroken):
		a.count(malformed)
	case err != nil:
		a.count(unopened)
		a.warn(now, "cannot decrypt an announcement; it comes from another cluster, or from a node with another key", "from", d.from)
	default:
		result := a.core.receive(now, msg)
		a.count(result)
		if result == skewed {
			a.warn(now, "the clocks of this node and another one differ by more than five minutes; correct the wrong one", "peer", msg.name, "sent", msg.sent)
		}
	}
}

func (a *Announce) warn(now time.Time, msg string, args ...any) {
	if now.Sub(a.warned) >= warnGap {
		a.warned = now
		a.log.Warn(msg, args...) //nolint:sloglint // both callers pass a constant
	}
}

func (a *Announce) transmit(conn network, msg announcement) error {
	if !msg.leaving {
		msg.addrs = a.self.Addrs()
	}
	err := conn.send(seal(a.ring.Keys()[0], a.self.Cluster, msg))
	if err != nil {
		a.count(unsent)
		return err
	}
	a.count(sent)
	return nil
}

func (a *Announce) reloadKeys() error {
	changed, err := a.ring.Reload()
	if err != nil {
		a.count(unreadable)
		return fmt.Errorf("announce: %w", err)
	}
	if changed {
		a.log.Info("announce: reloaded the keys", "keys", len(a.ring.Keys()))
	}
	return nil
}

// reporter reports the changes in core to the sink.
type reporter struct {
	*Announce

	sink     discovery.Sink
	due      bool  // a report is scheduled
	reported bool  // there was a report
	full     bool  // the next report contains all nodes
	scanErr  error // why the network interfaces cannot be used
	sendErr  error // why the last announcement could not be sent
	keysErr  error // why the keys could not be read again; the previous ones stay in use
}

// health records the outcome of a periodic step. It reports each failure. When a failure ends, it requests a full
// report, because only a result makes the source healthy again.
func (r *reporter) health(last *error, err error) {
	if err != nil {
		r.sink.Fail(err)
	}
	r.full = r.full || (*last != nil && err == nil)
	*last = err
}

// hasNetwork reports whether announcements can be sent and received.
func (r *reporter) hasNetwork() bool {
	return r.scanErr == nil && r.sendErr == nil && !r.core.cutOff
}

// pending reports whether there is something to report.
func (r *reporter) pending() bool {
	n := &r.core.changes
	working := r.hasNetwork()
	return working && (r.full || n.recovered || len(n.offers) > 0) || n.cutOff > 0 || len(n.withdrawn) > 0
}

// ready reports whether reports are allowed. A command that only queries the source waits for one interval, so that its first report
// contains all nodes.
func (r *reporter) ready() bool { return r.self.ID != "" || r.reported }

func (r *reporter) report() {
	n := r.core.take()
	maps.Copy(r.known, n.offers)
	for key := range n.withdrawn {
		delete(r.known, key)
	}
	if len(n.withdrawn) > 0 {
		r.sink.Observe(discovery.Delta{Withdrawn: slices.Sorted(maps.Keys(n.withdrawn))})
	}
	if n.cutOff > 0 {
		r.sink.Fail(discovery.Classed(discovery.Unavailable,
			"announce: no longer receiving announcements from any of %d nodes; check that the network is up and forwards %s on UDP port %d", n.cutOff, r.cfg.Mode, r.cfg.Port))
	}
	if !r.hasNetwork() {
		r.full = true
		return // all nodes are reported again when the network works
	}
	offers := n.offers
	if r.full || n.recovered || len(n.offers)+len(n.withdrawn) == 0 {
		offers = r.known
	}
	r.full = false
	list := make([]discovery.Candidate, 0, len(offers))
	for _, key := range slices.Sorted(maps.Keys(offers)) {
		list = append(list, offers[key])
	}
	if len(list) > 0 || len(n.withdrawn) == 0 {
		r.sink.Observe(discovery.Partial{Candidates: list})
	}
	if r.keysErr != nil {
		r.sink.Fail(r.keysErr) // the result has ended the failure
	}
}
