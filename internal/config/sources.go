package config

import (
	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/announce"
	"github.com/starlingmesh/starling/strategies/dns"
	"github.com/starlingmesh/starling/strategies/exec"
	"github.com/starlingmesh/starling/strategies/file"
	"github.com/starlingmesh/starling/strategies/gossip"
	"github.com/starlingmesh/starling/strategies/http"
	"github.com/starlingmesh/starling/strategies/kubernetes"
	"github.com/starlingmesh/starling/strategies/static"
)

// Kinds lists the kinds of sources in the order of the documentation. Each kind has the name of its package, so it has only letters and
// digits.
var Kinds = []Kind{
	{"static", "contacts", func() discovery.Options { c := static.Default(); return &c }},
	{"dns", "names", func() discovery.Options { c := dns.Default(); return &c }},
	{"file", "path", func() discovery.Options { c := file.Default(); return &c }},
	{"http", "url", func() discovery.Options { c := http.Default(); return &c }},
	{"exec", "command", func() discovery.Options { c := exec.Default(); return &c }},
	{"kubernetes", "services", func() discovery.Options { c := kubernetes.Default(); return &c }},
	{"gossip", "join", func() discovery.Options { c := gossip.Default(); return &c }},
	{"announce", "", func() discovery.Options { c := announce.Default(); return &c }},
}

// Kind is one kind of source.
type Kind struct {
	Name     string
	Main     string                   // key without which the source finds nothing; config.example.yaml shows it
	Defaults func() discovery.Options // returns a pointer to the options of the kind, with their defaults
}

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
func newSource(k Kind) Source {
	return Source{Kind: k.Name, Removal: "two-signal", Options: k.Defaults()}
}

// kind returns the kind with the given name.
func kind(name string) (Kind, bool) {
	for _, k := range Kinds {
		if k.Name == name {
			return k, true
		}
	}
	return Kind{}, false
}

func kindNames() []string {
	names := make([]string, 0, len(Kinds))
	for _, k := range Kinds {
		names = append(names, k.Name)
	}
	return names
}
