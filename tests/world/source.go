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
	askServer  chan int        // takes the ID of a machine
	nameServer chan string     // then has the address of a name server for it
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
		s.askServer = make(chan int)
		s.nameServer = make(chan string)
		go s.startNameServers(t)
		t.Cleanup(func() { close(s.askServer) })
	}
	return s
}

// startNameServers gives each machine a name server of its own, because a query does not show who has sent it.
func (s *Source) startNameServers(t *testing.T) {
	servers := map[int]string{}
	for id := range s.askServer {
		if servers[id] == "" {
			servers[id] = ServeNames(t, func(string) Answer {
				now := s.latest.Load()
				return Answer{IPs: now.Shown, TTL: s.ttl, IsFailure: now.lacksSource(id)}
			})
		}
		s.nameServer <- servers[id]
	}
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
		return []config.Source{{Kind: DNS, Options: ofMachine{s}}}
	case File:
		s.path = filepath.Join(t.TempDir(), "instances")
		c := file.Default()
		c.Path = s.path
		c.Format = "list"
		return []config.Source{{Kind: File, Options: &c}}
	case Gossip, Kubernetes:
		return []config.Source{{Kind: s.Kind, Options: ofMachine{s}}}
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

// ofMachine stands for the options of a strategy that must know the machine of its sidecar.
type ofMachine struct{ source *Source }

func (ofMachine) Validate() error { return nil }

func (o ofMachine) Source(sidecar discovery.Sidecar) (discovery.Source, error) {
	switch s := o.source; s.Kind {
	case Kubernetes:
		k := watch{s, s.starting.ID, make(chan struct{}, 1)}
		return discovery.Source{Strategy: k, Watches: true, Refresh: func() { idle.Wake(k.refresh) }}, nil
	case Gossip:
		return s.gossip(sidecar), nil
	default:
		return s.dnsConfig().Source(sidecar)
	}
}

func (s *Source) dnsConfig() dns.Config {
	s.askServer <- s.starting.ID
	c := dns.Default()
	c.Names = []string{"shop."}
	c.Type = "a"
	c.Nameservers = []string{<-s.nameServer}
	c.ResolvConf = ""
	// The socket is real, so this is the only limit that runs on the real clock. The server is in this process, and
	// needs microseconds. So the longest timeout is not reached even with a hundredth of a core.
	c.Timeout = 30 * time.Second
	if s.Kind == Samples {
		c.Sampling = "always"
	}
	return c
}
