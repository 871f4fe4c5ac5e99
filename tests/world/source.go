package world

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/strategies/dns"
	"github.com/starlingmesh/starling/strategies/file"
)

// The kinds of sources. The first four get the contacts of each machine, and the next three List.Shown.
const (
	Static     = "static"   // a list without further keys
	Complete   = "complete" // the same with `complete: true`
	Seeds      = "seeds"    // the same with `complete: false`
	Gossip     = "gossip"
	File       = "file"
	DNS        = "dns"
	Samples    = "samples"    // like DNS, with `sampling: always`
	Kubernetes = "kubernetes" // each machine is a pod, with its Listing
	Configured = ""           // by Options.ConfigOf
)

// A Source is the discovery of one world.
type Source struct {
	Kind string

	ttl        time.Duration
	nameServer string
	path, text string          // of the file
	ctx        context.Context // of the test
	starting   Facts           // of the machine whose sidecar is being started
	latest     atomic.Pointer[Moment]

	mu       sync.Mutex // guards the rest, and the members of the sessions
	sessions []*session
	changed  chan struct{} // closed at the next change of the world
}

// NewSource must be called outside of virtual time, as ServeNames. ttl is that of DNS records.
func NewSource(t *testing.T, kind string, ttl time.Duration) *Source {
	s := &Source{Kind: kind, ttl: ttl}
	if s.UsesDNS() {
		s.nameServer = ServeNames(t, s.lookUp)
	}
	return s
}

// UsesDNS reports whether the sidecars query a name server.
func (s *Source) UsesDNS() bool { return s.Kind == DNS || s.Kind == Samples }

// IsStatic reports whether the contacts are in the configuration file.
func (s *Source) IsStatic() bool { return s.Kind == Static || s.Kind == Complete || s.Kind == Seeds }

// ListsAll reports whether the source names the machines that should run, and not only seeds.
func (s *Source) ListsAll() bool { return s.Kind != Seeds && s.Kind != Gossip }

// attach returns the sources that are not in the configuration file.
func (s *Source) attach(t *testing.T) []config.Source {
	s.ctx = t.Context()
	s.changed = make(chan struct{})
	switch s.Kind {
	case DNS, Samples:
		c := dns.Default()
		c.Names = []string{"shop."}
		c.Type = "a"
		c.Nameservers = []string{s.nameServer}
		c.ResolvConf = ""
		// The socket is real, so this is the only limit that runs on the real clock. The server is in this process, and
		// needs microseconds. So the longest timeout is not reached even with a hundredth of a core.
		c.Timeout = 30 * time.Second
		if s.Kind == Samples {
			c.Sampling = "always"
		}
		return []config.Source{{Kind: DNS, Options: &c}}
	case File:
		s.path = filepath.Join(t.TempDir(), "instances")
		c := file.Default()
		c.Path = s.path
		c.Format = "list"
		return []config.Source{{Kind: File, Options: &c}}
	case Gossip, Kubernetes:
		return []config.Source{{Kind: s.Kind, Options: model{s}}}
	default:
		return nil
	}
}

func (s *Source) config(contacts []netip.Addr) string {
	if s.Kind == Configured {
		return ""
	}
	if !s.IsStatic() {
		return "discovery: {sources: []}"
	}
	quoted := make([]string, len(contacts))
	for i, ip := range contacts {
		quoted[i] = strconv.Quote(address(ip))
	}
	complete := map[string]string{Complete: "complete: true, ", Seeds: "complete: false, "}[s.Kind]
	return fmt.Sprintf("discovery: {sources: [{kind: static, %scontacts: [%s]}]}", complete, strings.Join(quoted, ", "))
}

func (s *Source) lookUp(string) Answer {
	list := s.latest.Load().List
	return Answer{IPs: list.Shown, TTL: s.ttl, IsFailure: list.IsAway}
}

// follow passes a change of the world on to the models and the file.
func (s *Source) follow() error {
	s.mu.Lock()
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	if s.Kind != File {
		return nil
	}
	list := s.latest.Load().List
	var text strings.Builder
	for _, ip := range list.Shown {
		fmt.Fprintln(&text, address(ip))
	}
	if list.IsAway {
		fmt.Fprintln(&text, "127.0.0.1:0") // plain words would be valid, and be looked up as host names
	}
	if text.String() == s.text {
		return nil
	}
	s.text = text.String()
	return errors.Join(os.WriteFile(s.path+".new", []byte(s.text), 0o600), os.Rename(s.path+".new", s.path))
}

// A model stands for the options of the strategy kubernetes or gossip.
type model struct{ of *Source }

func (model) Validate() error { return nil }

func (m model) Source(sidecar discovery.Sidecar) (discovery.Source, error) {
	if m.of.Kind == Kubernetes {
		k := watch{m.of, make(chan struct{}, 1)}
		return discovery.Source{Strategy: k, Watches: true, Refresh: func() { idle.Wake(k.refresh) }}, nil
	}
	return m.of.gossip(sidecar), nil
}
