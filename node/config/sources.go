package config

import (
	"errors"
	"fmt"
	"path"
	"reflect"

	"github.com/starlingmesh/starling/discovery"
)

// Kinds are the kinds of sources that a configuration file can name. The binary sets it once, before it reads a file. It is empty in a
// program that runs a node itself, so that this program does not link all strategies.
var Kinds []discovery.Kind

// Source is one entry of discovery.sources: the keys that all kinds have, and in Options those of its own kind.
type Source struct {
	// Kind of the source. It determines which other keys the source has.
	Kind string `yaml:"kind"`
	// Name of the source in logs, metrics and command output. Defaults to the kind. If you use several sources of the same
	// kind, give each its own name.
	Name string `yaml:"name" eg:"seeds"`
	// When an address is forgotten after the source no longer lists it. two-signal: after discovery.grace, if no live member
	// uses the address. source: after discovery.grace, even if a live member uses it. never: not until the sidecar restarts.
	Removal string `yaml:"removal" oneof:"two-signal,source,never"`

	// Options holds the keys of this kind, for example *static.Config.
	Options discovery.Options `yaml:"-"`
}

// newSource returns a source of kind k with the defaults.
func newSource(k discovery.Kind) Source {
	return Source{Kind: k.Name, Removal: "two-signal", Options: k.Defaults()}
}

// kind returns the kind with the given name.
func kind(name string) (discovery.Kind, bool) {
	for _, k := range Kinds {
		if k.Name == name {
			return k, true
		}
	}
	return discovery.Kind{}, false
}

func kindNames() []string {
	names := make([]string, 0, len(Kinds))
	for _, k := range Kinds {
		names = append(names, k.Name)
	}
	return names
}

// SourcesOf returns the sources for options that a program has set. It checks them like those of a file. The kind of a source is the name
// of its package. Further sources of a kind are numbered.
func SourcesOf(list []discovery.Options) ([]Source, error) {
	var sources []Source
	count := map[string]int{}
	for i, o := range list {
		v := reflect.Indirect(reflect.ValueOf(o))
		if !v.IsValid() {
			return nil, fmt.Errorf("source %d is nil", i)
		}
		s := newSource(discovery.Kind{Name: path.Base(v.Type().PkgPath()), Defaults: func() discovery.Options { return o }})
		if count[s.Kind]++; count[s.Kind] > 1 {
			s.Name = fmt.Sprintf("%s-%d", s.Kind, count[s.Kind])
		}
		if err := errors.Join(checkTags(v), o.Validate()); err != nil {
			return nil, fmt.Errorf("source %s: %w", s.Label(), err)
		}
		sources = append(sources, s)
	}
	return sources, nil
}

// checkTags returns an error for the first field of a struct whose value its tags do not allow.
func checkTags(v reflect.Value) error {
	if v.Kind() != reflect.Struct {
		return nil
	}
	for f, value := range v.Fields() {
		if !f.IsExported() || !isScalar(f.Type) || isOmitted(v, f) {
			continue
		}
		if why := violation(value, f.Tag); why != "" {
			return fmt.Errorf("%s %s; begin with the defaults of the strategy, which its function Default returns", f.Name, why)
		}
	}
	return nil
}
