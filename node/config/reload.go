package config

import (
	"reflect"
	"slices"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/extras/forward"
)

// NeedRestart returns the top-level keys with changes that take effect only after a restart.
func NeedRestart(running, next Config) []string {
	var keys []string
	before, after := reflect.ValueOf(reloaded(running, next)), reflect.ValueOf(next)
	for f, value := range before.Fields() {
		if !reflect.DeepEqual(value.Interface(), after.FieldByIndex(f.Index).Interface()) {
			keys = append(keys, f.Tag.Get("yaml"))
		}
	}
	return keys
}

// InForce returns the configuration that a node uses after a reload. served is the result of [Config.RoutesAfter].
func InForce(running, next Config, served []forward.Route) Config {
	c := reloaded(running, next)
	c.Forward = nil
	known := slices.Concat(next.Forward, running.Forward)
	for _, route := range served {
		if at := slices.IndexFunc(known, func(r Route) bool { return reflect.DeepEqual(r.reveal(), route) }); at >= 0 {
			c.Forward = append(c.Forward, known[at])
		}
	}
	return c
}

// reloaded returns the running configuration with those changes that need no restart.
func reloaded(running, next Config) Config {
	running.Files = next.Files
	running.Tags = next.Tags
	running.Log.Level = next.Log.Level
	running.Security.Deny = next.Security.Deny
	running.Discovery.Sources = reloadedSources(running.Discovery.Sources, next.Discovery.Sources)
	running.Skipped = next.Skipped
	running.Faulty = next.Faulty
	running.Recover = next.Recover
	running.Repeat = next.Repeat
	running.Warnings = next.Warnings
	running.Forward = next.Forward
	running.ForwardFile = next.ForwardFile
	running.Gateway.Token = next.Gateway.Token
	running.Gateway.AcceptToken = next.Gateway.AcceptToken
	running.Gateway.Methods = next.Gateway.Methods
	running.Gateway.TrustedNetworks = next.Gateway.TrustedNetworks
	running.Gateway.DefaultMethod = next.Gateway.DefaultMethod
	if running.Security.Key != "" && next.Security.Key != "" {
		running.Security.Key = next.Security.Key
		running.Security.AcceptKey = next.Security.AcceptKey
	}
	return running
}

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
