package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay/keys"
)

// QuerySources creates sources for a command that queries them without a node. cfg describes the node for which they were configured.
func QuerySources(cfg config.Config, blocks []config.Source, log *slog.Logger) ([]discovery.Source, error) {
	shared, err := sharedKeys(cfg)
	if err != nil {
		return nil, err
	}
	return newSources(blocks, discovery.Sidecar{
		Cluster: cfg.Cluster,
		Zone:    cfg.Zone,
		Addrs:   func() []string { return nil },
		Keys:    shared.Derive,
		Log:     log,
	})
}

// newSources creates the configured sources. They start nothing and send nothing before they run.
func newSources(blocks []config.Source, self discovery.Sidecar) ([]discovery.Source, error) {
	sources := make([]discovery.Source, 0, len(blocks))
	log := self.Log
	for _, b := range blocks {
		self.Log = log.With("source", b.Label())
		s, err := b.Options.Source(self)
		if err != nil {
			return nil, fmt.Errorf("discovery source %s: %w", b.Label(), err)
		}
		s.Name, s.Removal = b.Label(), discovery.Removal(b.Removal)
		sources = append(sources, s)
	}
	return sources, nil
}

// discover runs discovery once this node has an address, which the sources and the first connections pass on.
func (n *Node) discover(ctx context.Context) error {
	if why := n.mesh.MissingAddress(); why != "" {
		n.log.Warn("waiting for an address to advertise", "why", why)
	}
	if !n.mesh.AwaitAddress(ctx) {
		return nil
	}
	n.searchBegan.Store(new(time.Now()))
	return n.finder.Run(ctx)
}

// searchedFor returns how long discovery has run. The wait for an address is no evidence that this node is alone.
func (n *Node) searchedFor() time.Duration {
	if began := n.searchBegan.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// describeSelf returns what sources need to know about this node.
func (n *Node) describeSelf() discovery.Sidecar {
	self := n.mesh.Self()
	return discovery.Sidecar{
		Cluster: n.cfg.Cluster,
		Zone:    n.cfg.Zone,
		ID:      self.ID.String(),
		Name:    self.Name,
		Addrs:   n.mesh.Advertised,
		Toward:  n.mesh.Toward,
		Keys:    n.keys.Derive,
		Relay:   n.relay,
		Log:     n.log.Logger,
	}
}

// sharedKeys returns the pre-shared keys of the cluster, or nil if it uses certificates.
func sharedKeys(c config.Config) (*keys.PreShared, error) {
	list, err := c.Security.PreSharedKeys()
	if len(list) == 0 || err != nil {
		return nil, err
	}
	return keys.FromKeys(c.Cluster, list...)
}

// countEvery is the minimum time between two counts of the addresses from discovery. Each call of an application asks for the
// count, so that it is cached.
const countEvery = time.Second

// countExpected returns a function that returns the number of members that discovery expects, this node included. known is
// false if no source lists all nodes.
func countExpected(sources []discovery.Source, list func() discovery.Snapshot) func() (members int, known bool) {
	complete := map[string]bool{} // whether a source lists all nodes, by its name
	for _, s := range sources {
		complete[s.Name] = !s.SelfOptional
	}
	var mu sync.Mutex
	var countedAt time.Time
	var members int
	var known bool
	return func() (int, bool) {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); now.Sub(countedAt) > countEvery {
			countedAt = now
			snapshot := list()
			members, known = snapshot.Listed()+1, false
			for _, s := range snapshot.Sources {
				known = known || (complete[s.Source] && (s.State == discovery.StateOK || s.InForce))
			}
		}
		return members, known
	}
}
