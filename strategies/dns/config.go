package dns

import (
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// Config contains the options of the source.
type Config struct {
	// Names to query. All addresses found under any of the names are used. The search domains apply to a name unless it ends
	// with a dot.
	Names []string `yaml:"names" eg:"[cart.shop.svc.cluster.local]"`
	// Type of the records to query. auto queries SRV records for names that begin with an underscore, and A and AAAA records
	// for other names.
	Type string `yaml:"type" oneof:"auto,a,aaaa,srv"`
	// Port of the nodes that are found by A and AAAA records, or by SRV records with the port 0.
	Port int `yaml:"port" range:"1..65535"`
	// Name servers to query (ip or ip:port), in order of preference. Defaults to the name servers in resolv_conf.
	Nameservers []string `yaml:"nameservers" eg:"[10.96.0.10]"`
	// Resolver configuration file to use for settings that are not set here. It is read again before each round of queries.
	ResolvConf string `yaml:"resolv_conf"`
	// Search domains, which are appended to names that are not fully qualified. Defaults to the search domains in resolv_conf.
	Search []string `yaml:"search" eg:"[shop.svc.cluster.local]"`
	// Protocol for queries: UDP, TCP or DNS over TLS. With udp, a truncated response is requested again over TCP.
	Transport string `yaml:"transport" oneof:"udp,tcp,tls"`
	// Name that the certificates of the name servers must contain. Only for transport tls. Defaults to the address of the
	// server.
	TLSName string `yaml:"tls_name" eg:"dns.example"`
	// PEM file with the certificate authorities that sign the certificates of the name servers. Only for transport tls.
	// Defaults to the certificate authorities of the operating system.
	TLSCA string `yaml:"tls_ca" eg:"/etc/ssl/dns-ca.pem"`
	// How long to wait for the response to one query to one server. Each server is tried twice.
	Timeout time.Duration `yaml:"timeout" range:"50ms..30s"`
	// Queries every name server and combines the responses. Use it if each server knows only some of the nodes.
	AllServers bool `yaml:"all_servers"`
	// Minimum time between two queries for a name, even if the TTL of its records is shorter.
	MinRefresh time.Duration `yaml:"min_refresh" range:"10ms..1h"`
	// Maximum time between two queries for a name, even if the TTL of its records is longer. Must not be less than min_refresh.
	MaxRefresh time.Duration `yaml:"max_refresh" range:"10ms..1h"`
	// Which addresses to use: auto uses IPv4 and IPv6 and prefers IPv4.
	Family string `yaml:"family" oneof:"auto,ipv4,ipv6"`
	// Whether each response contains only some of the nodes, as with servers that return a random selection. If so, a node that
	// is missing from a response stays a contact for the time in keep. auto finds out by comparing responses.
	Sampling string `yaml:"sampling" oneof:"auto,always,never"`
	// How long a node is kept that is missing from responses, if these are incomplete (see sampling). Increase it if there are
	// many nodes and each response contains few of them, because otherwise live nodes expire. Must not be less than
	// max_refresh.
	Keep time.Duration `yaml:"keep" range:"1s..168h"`
	// Whether the records are a list of all instances. If true, a call fails if it cannot reach one of the addresses.
	// Set it to false if the records have only some nodes to start with, or keep the addresses of stopped instances.
	Complete bool `yaml:"complete"`
}

const (
	namesMax = 64

	auto   = "auto"
	typeA  = "a"
	type4A = "aaaa"
	srv    = "srv"
	udp    = "udp"
	tcp    = "tcp"
	tls    = "tls"
	ipv4   = "ipv4"
	ipv6   = "ipv6"
	always = "always"
	never  = "never"
)

// Default returns the defaults. Names has none.
func Default() Config {
	return Config{
		Type: auto, Port: discovery.DefaultPort, ResolvConf: "/etc/resolv.conf", Transport: udp, Timeout: 2 * time.Second,
		MinRefresh: 2 * time.Second, MaxRefresh: 30 * time.Second, Family: auto, Sampling: auto, Keep: 15 * time.Minute,
		Complete: true,
	}
}

// Validate implements [discovery.Options].
func (c Config) Validate() error {
	var v discovery.Validation
	v.Check(len(c.Names) >= 1 && len(c.Names) <= namesMax, "names: must have 1 to %d entries, not %d", namesMax, len(c.Names))
	for i, name := range c.Names {
		_, err := discovery.ParseAddr(net.JoinHostPort(strings.TrimSuffix(name, "."), "1"))
		_, notIP := netip.ParseAddr(name)
		v.Check(err == nil, "names[%d]: %q is not a domain name", i, name)
		v.Check(notIP != nil, "names[%d]: %q is an IP address; use a source of kind static for it", i, name)
	}
	for i, s := range c.Nameservers {
		_, err := serverAddr(s, "53")
		v.Check(err == nil, "nameservers[%d]: must be ip or ip:port, not %q", i, s)
	}
	v.Check(len(c.Nameservers) > 0 || c.ResolvConf != "", "resolv_conf: required unless nameservers is set")
	v.Check(c.TLSName == "" || c.Transport == tls, "tls_name: requires transport: tls")
	v.Check(c.TLSCA == "" || c.Transport == tls, "tls_ca: requires transport: tls")
	v.Check(c.MaxRefresh >= c.MinRefresh, "max_refresh: %v is less than min_refresh (%v)", c.MaxRefresh, c.MinRefresh)
	v.Check(c.Keep >= c.MaxRefresh, "keep: %v is less than max_refresh (%v)", c.Keep, c.MaxRefresh)
	return v.Err()
}

// Source implements [discovery.Options].
func (c Config) Source(self discovery.Sidecar) (discovery.Source, error) {
	d, err := New(c, self.Log)
	if err != nil {
		return discovery.Source{}, err
	}
	return discovery.Source{
		Strategy: d, SelfOptional: !c.Complete, ListsLate: true, Refresh: d.Refresh, Describe: d.Describe,
	}, nil
}

// typeOf returns the type of the records to query for a name: a, aaaa, srv, or auto for both a and aaaa.
func (c Config) typeOf(name string) string {
	if c.Type == auto && strings.HasPrefix(name, "_") {
		return srv
	}
	return c.Type
}

// serverAddr adds the port to an IP address without one.
func serverAddr(s, port string) (string, error) {
	if ip, err := netip.ParseAddr(s); err == nil {
		return net.JoinHostPort(ip.String(), port), nil
	}
	ap, err := netip.ParseAddrPort(s)
	return ap.String(), err
}
