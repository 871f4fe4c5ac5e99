package dns

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/poll"
	strategy "github.com/starlingmesh/starling/strategies/dns"
)

// slack is how many times its bound a test waits, because the machine can be slow.
const slack = 10

// fixture runs the strategy with a Manager and records the contacts. There are no live members unless the test calls alive, so that only
// the rules for sources keep an address.
type fixture struct {
	*discovery.Manager
	t testing.TB

	mu      sync.Mutex      // guards the rest
	known   map[string]bool // addresses that have been contacts
	left    map[string]bool // addresses that may be removed
	offered map[string]bool // addresses of the current contacts
	lost    []string        // addresses that were removed, and are not in left
}

// podPort is the port of the nodes.
const podPort = "7827"

// config returns a configuration with a query every second.
func config(servers ...*server) strategy.Config {
	cfg := strategy.Default()
	cfg.Names, cfg.Port, cfg.ResolvConf = []string{"pods." + origin}, 7827, ""
	for _, s := range servers {
		cfg.Nameservers = append(cfg.Nameservers, s.addr)
	}
	cfg.MinRefresh, cfg.MaxRefresh = 500*time.Millisecond, time.Second
	cfg.Timeout = 500 * time.Millisecond
	return cfg
}

// discover runs a Manager until the test ends. The test fails if an address was lost.
func discover(t testing.TB, cfg strategy.Config, grace time.Duration) *fixture {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	s, err := strategy.New(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	w := &fixture{t: t, known: map[string]bool{}, left: map[string]bool{}}
	mcfg := discovery.Default()
	mcfg.Self, mcfg.Grace, mcfg.Contacts = "self", grace, w.contacts
	source := discovery.Source{Name: "dns", Strategy: s, SelfOptional: true, Refresh: s.Refresh}
	if w.Manager, err = discovery.New([]discovery.Source{source}, mcfg, log); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- w.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		t.Logf("%d of %d addresses were lost", len(w.lost), len(w.known))
		if len(w.lost) > 0 {
			t.Errorf("lost %s", strings.Join(w.lost, ", "))
		}
	})
	return w
}

func (w *fixture) contacts(list []discovery.Contact) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.offered = map[string]bool{}
	for _, c := range list {
		for _, a := range c.Addrs {
			w.offered[a] = true
		}
	}
	for a := range w.known {
		if !w.offered[a] && !w.left[a] && !slices.Contains(w.lost, a) {
			w.lost = append(w.lost, a)
		}
	}
	maps.Copy(w.known, w.offered)
}

// at returns the addresses of the nodes on some hosts.
func at(hosts ...string) (addrs []string) {
	for _, h := range hosts {
		addrs = append(addrs, h+":"+podPort)
	}
	return addrs
}

// alive reports live members to the Manager.
func (w *fixture) alive(addrs []string) {
	for _, a := range addrs {
		w.Up("node-"+a, []string{a})
	}
}

// gone allows the removal of addresses.
func (w *fixture) gone(addrs ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range addrs {
		w.left[a] = true
	}
}

// await waits until ok returns nil, and logs how long that took. The test fails after ten times the bound.
func (w *fixture) await(what string, bound time.Duration, ok func() error) {
	w.t.Helper()
	began := time.Now()
	if err := poll.Within(slack*bound, 5*time.Millisecond, ok); err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
	w.t.Logf("%s: %v (bound %v)", what, time.Since(began).Round(time.Millisecond), bound)
}

// awaitContacts waits until the contacts have exactly these addresses.
func (w *fixture) awaitContacts(bound time.Duration, addrs []string) {
	w.t.Helper()
	w.await(fmt.Sprintf("exactly %d contacts", len(addrs)), bound, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, a := range addrs {
			if !w.offered[a] {
				return fmt.Errorf("%s is not a contact", a)
			}
		}
		if len(w.offered) != len(addrs) {
			return fmt.Errorf("there are %d contacts", len(w.offered))
		}
		return nil
	})
}

// health returns the state of the source.
func (w *fixture) health() discovery.Health { return w.Snapshot().Sources[0] }

// awaitFailing waits until the source has failed for a duration, and its last error contains a text.
func (w *fixture) awaitFailing(lasts time.Duration, why string) {
	w.t.Helper()
	w.await(fmt.Sprintf("the source fails for %v with %q", lasts, why), lasts+5*time.Second, func() error {
		h := w.health()
		if h.State != discovery.StateFailing || time.Since(h.FailingSince) < lasts || !strings.Contains(h.LastError, why) {
			return fmt.Errorf("state %s since %v: %s", h.State, h.FailingSince, h.LastError)
		}
		return nil
	})
}

// awaitState waits for a state of the source.
func (w *fixture) awaitState(s discovery.State, bound time.Duration) {
	w.t.Helper()
	w.await(fmt.Sprintf("the source is %s", s), bound, func() error {
		if h := w.health(); h.State != s {
			return fmt.Errorf("it is %s: %s%s", h.State, h.LastError, h.HeldWhy)
		}
		return nil
	})
}

// awaitResults waits for n more results of the source.
func (w *fixture) awaitResults(n uint64, bound time.Duration) {
	w.t.Helper()
	before := w.health().Observations
	w.await(fmt.Sprintf("%d more results", n), bound, func() error {
		if got := w.health().Observations - before; got < n {
			return fmt.Errorf("%d", got)
		}
		return nil
	})
}

// continueFor waits for a duration, and for at least one result.
func (w *fixture) continueFor(long time.Duration) {
	w.t.Helper()
	before, began := w.health().Observations, time.Now()
	w.await(fmt.Sprintf("results for %v", long), long+look, func() error {
		if n := w.health().Observations - before; time.Since(began) < long || n == 0 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	w.t.Logf("%d more results", w.health().Observations-before)
}
