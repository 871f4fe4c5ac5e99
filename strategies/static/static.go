// Package static uses a fixed list of addresses. Host names in the list are resolved regularly. A reload applies
// changes to the contacts of a complete list.
//
// By default, the list does not count as complete, so nodes that are not in it are not affected.
package static

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// Config contains the options of the source.
type Config struct {
	// Addresses (host:port) of some nodes of the cluster. Not all nodes are needed: three that are usually running are enough,
	// because each node knows all members. You can also write ${NAME} for a variable with comma-separated addresses.
	// The port defaults to 7827.
	Contacts []string `yaml:"contacts" split:"," eg:"[cart-0.example:7827, cart-1.example:7827]"`
	// Interval at which host names in the list are resolved again. With higher values, this node notices later that a contact
	// has a new address; lower values cause more DNS queries.
	Refresh time.Duration `yaml:"refresh" range:"1s..1h"`
	// How long this node keeps an address after its host name no longer resolves to it. Must not be less than refresh.
	Keep time.Duration `yaml:"keep" range:"1s..168h"`
	// Whether contacts lists all nodes, including this one. If true, a call has a result for each of them, however long
	// it has been down and even if its name does not resolve. A change to contacts then applies as soon as the file is
	// saved, and keep has no effect. If false, calls leave out a node that has been down for a minute.
	Complete bool `yaml:"complete"`
}

const contactsMax = 1024

// Default returns the defaults. Contacts has none.
func Default() Config { return Config{Refresh: 30 * time.Second, Keep: time.Hour} }

// Validate implements [discovery.Options].
func (c Config) Validate() error {
	var v discovery.Validation
	v.Check(len(c.Contacts) >= 1 && len(c.Contacts) <= contactsMax, "contacts: must have 1 to %d entries, not %d", contactsMax, len(c.Contacts))
	for i, a := range c.Contacts {
		_, err := discovery.ParseAddr(discovery.WithPort(a, discovery.DefaultPort))
		v.Check(err == nil, "contacts[%d]: %w", i, err)
		_, notNumber := strconv.Atoi(a)
		v.Check(notNumber != nil, "contacts[%d]: %s is only a port; write host:port, such as 127.0.0.1:%[2]s", i, a)
	}
	v.Check(c.Keep >= c.Refresh, "keep: %v is less than refresh (%v)", c.Keep, c.Refresh)
	return v.Err()
}

// Source implements [discovery.Options].
func (c Config) Source(discovery.Sidecar) (discovery.Source, error) {
	s, err := New(c, nil)
	if err != nil {
		return discovery.Source{}, err
	}
	source := discovery.Source{Strategy: s, SelfOptional: !c.Complete, Refresh: s.Refresh, Describe: s.Describe}
	if c.Complete {
		source.RequiresHosts = true
		source.Reload = s.reload
	} else { // a complete list reports its unresolved names itself
		source.Entries = len(c.Contacts)
	}
	return source, nil
}

// Reloaded returns the options that are in force after a reload with next. Only a list that is and stays complete
// takes the new contacts.
func (c Config) Reloaded(next discovery.Options) discovery.Options {
	if other, ok := next.(*Config); ok && c.Complete && other.Complete {
		c.Contacts = other.Contacts
	}
	return &c
}

// Static is the strategy.
type Static struct {
	*discovery.Poll

	cfg   atomic.Pointer[Config]
	names *discovery.Names
}

// New returns the strategy. If lookup is nil, the resolver of the operating system is used.
func New(cfg Config, lookup discovery.Lookup) (*Static, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("static: %w", err)
	}
	s := &Static{names: discovery.NewNames(lookup)}
	s.cfg.Store(&cfg)
	s.Poll = discovery.NewPoll(cfg.Refresh, cfg.Refresh, cfg.Refresh, s.query)
	return s, nil
}

func (s *Static) reload(next discovery.Options) {
	if cfg, ok := s.cfg.Load().Reloaded(next).(*Config); ok {
		s.cfg.Store(cfg)
		s.Refresh()
	}
}

// Describe returns the settings of the source.
func (s *Static) Describe() discovery.Description {
	cfg := s.cfg.Load()
	return discovery.Description{Config: map[string]string{
		"contacts": fmt.Sprint(cfg.Contacts), "refresh": cfg.Refresh.String(), "keep": cfg.Keep.String(),
	}}
}

func (s *Static) query(ctx context.Context) discovery.Round {
	cfg := s.cfg.Load()
	entries := make([]discovery.Entry, len(cfg.Contacts))
	for i, a := range cfg.Contacts {
		entries[i].Addr = discovery.WithPort(a, discovery.DefaultPort)
	}
	if cfg.Complete {
		return s.names.Round(ctx, entries, true)
	}
	cands, err := s.names.Candidates(ctx, entries)
	for i := range cands {
		if cands[i].Host != "" {
			cands[i].Expires = time.Now().Add(cfg.Keep)
		}
	}
	if len(cands) == 0 {
		return discovery.Round{Err: err}
	}
	return discovery.Round{Seen: discovery.Partial{Candidates: cands}, Err: err}
}
