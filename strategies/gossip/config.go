package gossip

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
)

// Config contains the options of the source.
type Config struct {
	// Addresses (host:port) of some nodes to contact first. The port is that of bind, not of listen. If empty, this node waits
	// until another node contacts it. You can also write ${NAME} for a variable with comma-separated addresses.
	Join []string `yaml:"join" split:"," eg:"[cart-0.example:7946, cart-1.example:7946]"`
	// Address (host:port) for gossip, TCP and UDP. Without a host, it listens on all IPv4 and IPv6 addresses.
	Bind string `yaml:"bind"`
	// Address (ip:port) that other nodes use for gossip with this node. Set it if the node is behind NAT. Defaults to the IP
	// address in bind, or else the one that this node advertises for its other connections, with the port of bind.
	Advertise string `yaml:"advertise" eg:"10.1.2.3:7946"`
	// Timing of the gossip protocol. lan detects failures within seconds. wan is slower and suitable for networks with a
	// latency of 100 ms or more. local is for nodes on one machine.
	Profile string `yaml:"profile" oneof:"lan,wan,local"`
	// Encryption of the gossip. auto encrypts with the keys in keyring_file, or with a key derived from security.key. off: no
	// encryption, so that anyone who can reach the port can add addresses.
	Encryption string `yaml:"encryption" oneof:"auto,off"`
	// File with encryption keys: one key per line, 32 bytes in base64. This node encrypts with the first key and accepts all of
	// them. The file is read again every 5 s. Defaults to a key derived from security.key. Required if the cluster uses
	// certificates.
	KeyringFile string `yaml:"keyring_file" eg:"/etc/starling/gossip.keys"`
	// Whether the gossip is separated from other clusters. auto: this node ignores all messages that do not carry a label made
	// from the cluster name. none: this node shares the gossip with other Serf users, such as the Serf agent.
	Label string `yaml:"label" oneof:"auto,none"`
	// File in which this node saves the addresses of up to 256 other nodes. After a restart, it contacts them if no node in join
	// responds. If empty, nothing is saved.
	SnapshotFile string `yaml:"snapshot_file" eg:"/var/lib/starling/gossip"`
	// Interval at which this node contacts the nodes in join again that it does not know to be running. With higher values, it
	// takes longer until the two sides of a network partition find each other again. In its first minute, a node
	// retries at least every 5 s.
	RejoinEvery time.Duration `yaml:"rejoin_every" range:"1s..1h"`
	// This node stops gossiping when the list of nodes has not changed for this time, which saves traffic in large clusters. Nodes
	// that are listed in join always continue. 0: this node never stops.
	LeaveAfter time.Duration `yaml:"leave_after" range:"0s..1h" eg:"30s"`
	// How long calls count an instance whose sidecar is down or has stopped, unless a list expects it. Set it if machines
	// are killed without notice. If omitted, the limit is a day, and applies only on a node that has a majority.
	// Failed nodes are contacted again for the same time, so with a low value, the sides of a long network partition may
	// not find each other again.
	ForgetAfter time.Duration `yaml:"forget_after" range:"1m..168h" eg:"10m"`
}

const (
	joinMax = 64
	// forgetAfterDefault is how long failed nodes are kept if forget_after is omitted.
	forgetAfterDefault = 24 * time.Hour

	lan   = "lan"
	wan   = "wan"
	local = "local"
	auto  = "auto"
	off   = "off"
	none  = "none"
)

// Default returns the defaults.
func Default() Config {
	return Config{Bind: ":7946", Profile: lan, Encryption: auto, Label: auto, RejoinEvery: 30 * time.Second}
}

// Omits reports whether a key without a default is not set.
func (c Config) Omits(key string) bool { return key == "forget_after" && c.ForgetAfter == 0 }

// Validate implements [discovery.Options].
func (c Config) Validate() error {
	var v discovery.Validation
	v.Check(len(c.Join) <= joinMax, "join: must have at most %d entries, not %d; a few nodes that are usually running are enough", joinMax, len(c.Join))
	for i, a := range c.Join {
		_, err := discovery.ParseAddr(a)
		if _, _, noPort := net.SplitHostPort(a); noPort != nil { // the usual example has the wrong port for gossip
			err = fmt.Errorf("address %q: must be host:port with the gossip port, such as 10.0.0.1:7946", a)
		}
		v.Check(err == nil, "join[%d]: %w", i, err)
	}
	_, err := parseBind(c.Bind)
	v.Check(err == nil, "bind: must be ip:port or :port, not %q", c.Bind)
	_, notSubnet := netip.ParsePrefix(c.Advertise)
	v.Check(notSubnet != nil, "advertise: move the subnet to the top-level key advertise, which the gossip follows")
	if c.Advertise != "" && notSubnet != nil {
		ap, err := netip.ParseAddrPort(c.Advertise)
		v.Check(err == nil && ap.Port() != 0 && !ap.Addr().IsUnspecified() && !ap.Addr().IsMulticast(),
			"advertise: must be an ip:port that other nodes can connect to, not %q", c.Advertise)
	}
	v.Check(c.KeyringFile == "" || c.Encryption == auto, "keyring_file: requires encryption: auto")
	v.Check(c.LeaveAfter == 0 || len(c.Join) > 0, "leave_after: requires join, because only the nodes listed there remain for new nodes to contact")
	return v.Err()
}

// CheckFiles reads the files that the source needs, and returns their errors.
func (c Config) CheckFiles() error { return keyring.CheckFile(c.KeyringFile) }

// Source implements [discovery.Options].
func (c Config) Source(self discovery.Sidecar) (discovery.Source, error) {
	var ring *keyring.Ring
	if c.Encryption == auto {
		var err error
		if ring, err = keyring.Open(c.KeyringFile, func() [][]byte { return self.Keys("gossip 1") }); err != nil {
			return discovery.Source{}, err
		}
	}
	g, err := New(c, self, ring)
	if err != nil {
		return discovery.Source{}, err
	}
	// SelfOptional: the source does not know how many nodes there are. It lists failed nodes for a long time, and a node that has
	// stopped gossiping can be alive.
	return discovery.Source{
		Strategy: g, SelfOptional: true, ListenFor: 2 * time.Second, ForgetAfter: c.ForgetAfter,
		Refresh: g.Refresh, Leave: g.leave, Describe: g.Describe, Counters: g.Counters, FellowSeeds: g.FellowSeeds,
	}, nil
}

// parseBind parses "ip:port" or ":port". Without a host, the result is the unspecified IPv6 address, which stands for all
// addresses of both IP versions. Port 0 selects a free port.
func parseBind(s string) (netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(s)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	ip := netip.IPv6Unspecified()
	if host != "" {
		if ip, err = netip.ParseAddr(host); err != nil {
			return netip.AddrPort{}, err
		}
	}
	return netip.AddrPortFrom(ip, uint16(port)), nil
}
