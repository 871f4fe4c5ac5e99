package config

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/discovery"
)

// StartsDespite reports whether a sidecar starts despite a problem that [Config.CheckFiles] has added. Most sources
// read their files only when they run, and try again, so this creates the source as a sidecar does.
func (c *Config) StartsDespite(p Problem) bool {
	if slices.ContainsFunc(c.Forward, func(r Route) bool { return strings.HasPrefix(p.Key, routeKey(r)) }) {
		return true // a route reads its files for each connection
	}
	for i, source := range c.Discovery.Sources {
		if p.Key == fmt.Sprintf("discovery.sources[%d]", i) {
			return c.createWithoutKey(source) == nil
		}
	}
	return false
}

// createWithoutKey creates a source as a sidecar without a pre-shared key does, and returns the error.
func (c *Config) createWithoutKey(source Source) error {
	_, err := source.Options.Source(discovery.Sidecar{
		Cluster: c.Cluster,
		Addrs:   func() []string { return nil },
		Keys:    func(string) [][]byte { return nil },
		Log:     slog.New(slog.DiscardHandler),
	})
	return err
}
