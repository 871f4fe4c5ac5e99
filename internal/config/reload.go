package config

import (
	"slices"

	"github.com/starlingmesh/starling/discovery"
)

// reloadable is implemented by the options of a source that has [discovery.Source.Reload].
type reloadable interface {
	// Reloaded returns the options that are in force after a reload with next.
	Reloaded(next discovery.Options) discovery.Options
}

// reloadedSources returns the running sources with the changes that they apply without a restart.
func reloadedSources(running, next []Source) []Source {
	running = slices.Clone(running)
	for i, s := range running {
		at := slices.IndexFunc(next, func(other Source) bool { return other.Label() == s.Label() })
		if r, ok := s.Options.(reloadable); ok && at >= 0 {
			running[i].Options = r.Reloaded(next[at].Options)
		}
	}
	return running
}
