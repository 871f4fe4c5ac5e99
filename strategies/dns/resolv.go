package dns

import (
	"bytes"
	"errors"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// resolver contains the name servers and the rules for names that are not absolute.
type resolver struct {
	servers []string // "ip:port"
	search  []string
	ndots   int

	transport string
	timeout   time.Duration
	attempts  int // how often each server is queried before a query fails
}

// CheckFiles reads the files that the source needs, and returns their errors.
func (c Config) CheckFiles() error {
	_, err := newClient(c)
	if c.ResolvConf == Default().ResolvConf { // it is not part of the configuration, and can be missing where a file is only checked
		return err
	}
	_, resolvErr := readResolv(c)
	return errors.Join(err, resolvErr)
}

// readResolv returns the configured resolver. Settings that are not configured come from resolv.conf.
func readResolv(cfg Config) (resolver, error) {
	port := "53"
	if cfg.Transport == tls {
		port = "853"
	}
	r := resolver{search: cfg.Search, ndots: 1, transport: cfg.Transport, timeout: cfg.Timeout, attempts: attempts}
	servers := cfg.Nameservers
	if cfg.ResolvConf != "" {
		var conf *dns.ClientConfig
		text, err := userfile.ReadText(cfg.ResolvConf, userfile.ConfigMax)
		if err == nil {
			conf, err = dns.ClientConfigFromReader(bytes.NewReader(text))
		}
		if err != nil && (len(servers) == 0 || !errors.Is(err, os.ErrNotExist)) {
			return r, discovery.Classed(discovery.Misconfigured, "read resolv_conf: %w", err)
		}
		if err == nil {
			if len(servers) == 0 {
				r.applyOptions(string(text))
			}
			servers, r.search, r.ndots = orElse(servers, conf.Servers), orElse(r.search, conf.Search), conf.Ndots
		}
	}
	for _, s := range servers {
		if addr, err := serverAddr(s, port); err == nil {
			r.servers = append(r.servers, addr)
		}
	}
	if len(r.servers) == 0 {
		return r, discovery.Classed(discovery.Misconfigured, "%s contains no name server", cfg.ResolvConf)
	}
	return r, nil
}

// applyOptions applies the options of resolv.conf(5) for its name servers, with their limits. A configured transport or timeout that is
// not the default stays.
func (r *resolver) applyOptions(text string) {
	configured := r.timeout != Default().Timeout
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] != "options" {
			continue
		}
		for _, option := range words[1:] {
			name, value, _ := strings.Cut(option, ":")
			n, err := strconv.Atoi(value)
			switch {
			case name == "use-vc" && r.transport == udp:
				r.transport = tcp
			case name == "timeout" && err == nil && !configured:
				r.timeout = time.Duration(min(max(n, 1), 30)) * time.Second
			case name == "attempts" && err == nil:
				r.attempts = min(max(n, 1), 5)
			}
		}
	}
}

func orElse(a, b []string) []string {
	if len(a) > 0 {
		return a
	}
	return b
}

// names returns the absolute names to try for name, in order, as described in resolv.conf(5).
func (r resolver) names(name string) []string {
	if strings.HasSuffix(name, ".") {
		return []string{name}
	}
	var searched []string
	for _, domain := range r.search {
		if full := dns.Fqdn(name + "." + strings.Trim(domain, ".")); len(full) <= 254 {
			searched = append(searched, full)
		}
	}
	if strings.Count(name, ".") >= r.ndots {
		return append([]string{name + "."}, searched...)
	}
	return append(searched, name+".")
}
