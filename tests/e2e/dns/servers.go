package dns

import (
	"fmt"
	"strings"
	"testing"
)

// newCoreDNS starts a CoreDNS with plugins for the zone. Each string is the configuration of one plugin.
func newCoreDNS(t testing.TB, addr string, plugins ...string) *server {
	t.Helper()
	s := newServer(t, addr)
	s.serve(plugins...)
	return s
}

// serve restarts CoreDNS with other plugins at the same address.
func (s *server) serve(plugins ...string) {
	s.t.Helper()
	s.kill()
	host, port := split(s.addr)
	scheme := ""
	if strings.HasPrefix(plugins[0], "tls ") {
		scheme = "tls://"
	}
	conf := fmt.Sprintf("%s%s:%s {\n bind %s\n errors\n %s\n}\n", scheme, strings.TrimSuffix(origin, "."), port, host, strings.Join(plugins, "\n "))
	s.words = append(s.words[:0], coredns, "-conf", s.write("Corefile", conf))
	s.start()
}

// file returns the configuration of the plugin that serves a zone file.
func (s *server) file(text string) string { return "file " + s.write("zone", text) }

// always returns the configuration of a plugin that responds to all queries with the same code.
func always(rcode string) string {
	return fmt.Sprintf("template ANY ANY {\n  rcode %s\n  authority \"%s 1 IN SOA ns.%[2]s root.%[2]s 1 3600 600 86400 1\"\n }", rcode, origin)
}

// newBIND starts a BIND whose zone can be changed with update. Options are lines of its configuration.
func newBIND(t testing.TB, addr, zoneText string, options ...string) *server {
	t.Helper()
	s := newServer(t, addr)
	host, port := split(addr)
	s.write("zone", zoneText)
	conf := s.write("named.conf", fmt.Sprintf(`options {
	directory %q; pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no;
	listen-on port %s { %s; }; listen-on-v6 { none; };
	%s
};
controls { };
zone %q { type primary; file "zone"; allow-update { %s; }; };
`, s.dir, port, host, strings.Join(options, "\n\t"), strings.TrimSuffix(origin, "."), updater))
	s.words = []string{"named", "-g", "-4", "-n", "1", "-c", conf}
	s.start()
	return s
}

// update changes the zone of a BIND in one transaction. The lines are commands of nsupdate(1).
func (s *server) update(lines ...string) {
	s.t.Helper()
	host, port := split(s.addr)
	script := fmt.Sprintf("local %s\nserver %s %s\nzone %s\n%s\nsend\n", updater, host, port, origin, strings.Join(lines, "\n"))
	if err := run(s.t.Context(), script, "nsupdate"); err != nil {
		s.t.Fatal(err)
	}
}

// newPowerDNS starts a PowerDNS. Its zone can contain records that are computed in Lua.
func newPowerDNS(t testing.TB, addr, zoneText string) *server {
	t.Helper()
	s := newServer(t, addr)
	host, port := split(addr)
	conf := s.write("zones.conf", fmt.Sprintf("zone %q { type master; file %q; };\n", strings.TrimSuffix(origin, "."), s.write("zone", zoneText)))
	s.words = []string{
		"pdns_server", "--config-dir=" + s.dir, "--socket-dir=" + s.dir, "--daemon=no", "--guardian=no", "--disable-syslog",
		"--launch=bind", "--bind-config=" + conf, "--local-address=" + host, "--local-port=" + port,
		"--enable-lua-records=yes", "--cache-ttl=0", "--query-cache-ttl=0", "--negquery-cache-ttl=0",
	}
	s.start()
	return s
}

// sample returns a record that consists of size random addresses of n for each query.
func sample(name string, size, n int) string {
	return fmt.Sprintf(`%s IN LUA A ";local a,r={},{} for i=1,%d do a[i]='10.9.0.'..i end while #r<%d do local p=pickrandom(a) `+
		`for i,x in ipairs(a) do if x==p then table.insert(r,p) table.remove(a,i) break end end end return r"`, name, n, size)
}
