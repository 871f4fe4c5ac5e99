package announce

import (
	"net/netip"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
)

// Config contains the options of the source.
type Config struct {
	// How announcements are sent. Use broadcast if the network does not forward multicast.
	Mode string `yaml:"mode" oneof:"multicast,broadcast"`
	// Names of the network interfaces to use. Defaults to all active interfaces except loopback. Interfaces that appear later
	// are used, too.
	Interfaces []string `yaml:"interfaces" eg:"[eth1]"`
	// Which IP version to use for announcements. auto uses both.
	Family string `yaml:"family" oneof:"auto,ipv4,ipv6"`
	// UDP port for announcements. Use the same value on all nodes.
	Port int `yaml:"port" range:"1..65535"`
	// IPv4 multicast group. Use the same value on all nodes.
	Group4 string `yaml:"group4"`
	// IPv6 multicast group. Use the same value on all nodes.
	Group6 string `yaml:"group6"`
	// Maximum number of network segments that a multicast announcement crosses. Values above 1 require multicast routing in the
	// network.
	Hops int `yaml:"hops" range:"1..32"`
	// Interval between the announcements of one node. A node that is not heard for three intervals stops being a
	// contact. With more than about 60 nodes, the interval grows, so that all nodes together never send more than 50
	// packets per second.
	Every time.Duration `yaml:"every" range:"1s..1m"`
	// File with encryption keys: one key per line, 32 bytes in base64. This node encrypts with the first key and accepts all of
	// them. The file is read again every 5 s. Defaults to a key derived from security.key. Required if the cluster uses
	// certificates.
	KeyringFile string `yaml:"keyring_file" eg:"/etc/starling/announce.keys"`
	// How long calls count an instance whose sidecar is down or has stopped, unless a list expects it. Set it if machines
	// are killed without notice. If omitted, the limit is a day, and applies only on a node that has a majority.
	ForgetAfter time.Duration `yaml:"forget_after" range:"1m..168h" eg:"10m"`
}

const (
	interfacesMax = 64

	multicast = "multicast"
	broadcast = "broadcast"
	auto      = "auto"
	ipv4      = "ipv4"
	ipv6      = "ipv6"
)

// Default returns the defaults.
func Default() Config {
	return Config{
		Mode: multicast, Family: auto, Port: discovery.DefaultPort, Group4: "239.255.78.27", Group6: "ff02::7827", Hops: 1, Every: 5 * time.Second,
	}
}

// Omits reports whether a key without a default is not set.
func (c Config) Omits(key string) bool { return key == "forget_after" && c.ForgetAfter == 0 }

// Validate implements [discovery.Options].
func (c Config) Validate() error {
	var v discovery.Validation
	v.Check(len(c.Interfaces) <= interfacesMax, "interfaces: must have at most %d entries, not %d", interfacesMax, len(c.Interfaces))
	seen := map[string]bool{}
	for i, name := range c.Interfaces {
		v.Check(name != "" && !seen[name], "interfaces[%d]: %q is empty or a duplicate", i, name)
		seen[name] = true
	}
	group4, err := netip.ParseAddr(c.Group4)
	v.Check(err == nil && group4.Is4() && group4.IsMulticast(), "group4: must be an IPv4 multicast address such as 239.255.78.27, not %q", c.Group4)
	group6, err := netip.ParseAddr(c.Group6)
	v.Check(err == nil && group6.Is6() && group6.IsMulticast() && group6.Zone() == "", "group6: must be an IPv6 multicast address such as ff02::7827, not %q", c.Group6)
	v.Check(c.Hops == 1 || c.Mode == multicast, "hops: must be 1 with mode broadcast, because routers do not forward broadcasts")
	return v.Err()
}

// CheckFiles reads the files that the source needs, and returns their errors.
func (c Config) CheckFiles() error { return keyring.CheckFile(c.KeyringFile) }

// Source implements [discovery.Options].
func (c Config) Source(self discovery.Sidecar) (discovery.Source, error) {
	ring, err := keyring.Open(c.KeyringFile, func() [][]byte { return self.Keys("announce 1") })
	if err != nil {
		return discovery.Source{}, err
	}
	a, err := New(c, self, ring)
	if err != nil {
		return discovery.Source{}, err
	}
	// SelfOptional: the source finds only the nodes of one network segment.
	// DropsRunning: silence shows that a sidecar is gone or cut off, but nothing about its application.
	return discovery.Source{
		Strategy: a, SelfOptional: true, DropsRunning: true, ListenFor: 2 * time.Second, ForgetAfter: c.ForgetAfter,
		Refresh: a.Refresh, Describe: a.Describe, Counters: a.Counters,
	}, nil
}

// copies returns how many packets an announcement consists of: one for each IP version.
func (c Config) copies() int {
	if c.Family == auto {
		return 2
	}
	return 1
}
