package dns

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

func TestErrorsInTheConfigurationNameTheKey(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"names: must have 1 to 64 entries, not 0":                 func(c *Config) { c.Names = nil },
		`names[0]: "a b" is not`:                                  func(c *Config) { c.Names = []string{"a b"} },
		"is an IP address; use a source of kind static for it":    func(c *Config) { c.Names = []string{"10.0.0.1"} },
		`nameservers[0]: must be ip or ip:port, not "ns.example"`: func(c *Config) { c.Nameservers = []string{"ns.example"} },
		"resolv_conf: required unless nameservers is set":         func(c *Config) { c.ResolvConf = "" },
		"tls_name: requires transport: tls":                       func(c *Config) { c.TLSName = "x" },
		"tls_ca: requires transport: tls":                         func(c *Config) { c.TLSCA = "x" },
		"max_refresh: 1s is less than min_refresh (2s)":           func(c *Config) { c.MaxRefresh = time.Second },
		"names: must have 1 to 64 entries, not 65":                func(c *Config) { c.Names = slices.Repeat(c.Names, 65) },

		"keep: 1s": func(c *Config) { c.Keep = time.Second },
	} {
		cfg := Default()
		cfg.Names, cfg.Port = []string{"mesh.example"}, 7000
		if err := cfg.Validate(); err != nil {
			t.Fatal(err)
		}
		edit(&cfg)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want it to contain %q", err, want)
		}
		if _, err := cfg.Source(discovery.Sidecar{}); err == nil {
			t.Errorf("the source starts despite the error %q", want)
		}
	}
}

func TestResolvConfIsReadAgain(t *testing.T) {
	one, two := newServer(t), newServer(t)
	one.set("mesh.ns.svc.cluster.local.", "A", "10.0.0.1")
	two.set("mesh.ns.svc.cluster.local.", "A", "10.0.0.2")
	path := filepath.Join(t.TempDir(), "resolv.conf")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// resolv.conf cannot contain the port of the test server, so the server comes from the configuration.
	cfg := testConfig(one)
	cfg.Names, cfg.ResolvConf = []string{"mesh.ns"}, path
	write("search other.example svc.cluster.local\noptions ndots:5\n")
	d := mustNew(t, cfg)
	wantResult(t, d, "complete", "10.0.0.1:7000", "")
	if q := one.questions(); !strings.HasPrefix(q, "udp mesh.ns.other.example.") {
		t.Errorf("asked %s, want the search domains first", q)
	}
	write("search other.example\n")
	wantResult(t, d, "complete", "", "")

	cfg.Nameservers = nil
	write("nameserver 127.0.0.7\nnameserver ::1\n")
	r, err := readResolv(cfg)
	if err != nil || strings.Join(r.servers, " ") != "127.0.0.7:53 [::1]:53" {
		t.Errorf("have %v, %v", r.servers, err)
	}
	cfg.Transport = tls
	if r, _ = readResolv(cfg); r.servers[0] != "127.0.0.7:853" {
		t.Errorf("have %v, want the port of dns over tls", r.servers)
	}
	write("# nothing\n")
	cfg.ResolvConf = path + ".not"
	if _, err := readResolv(cfg); discovery.ClassOf(err) != discovery.Misconfigured {
		t.Errorf("got %v, want an error of the class config", err)
	}
}

func TestTheTTLOfARoundIsTheShortestOne(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", "10.0.0.1")
	s.edit(func() { s.ttl = 5 })
	d := mustNew(t, testConfig(s))
	if got := d.queryAll(t.Context()).TTL; got != 5*time.Second {
		t.Errorf("ttl %v, want that of the record (an empty AAAA does not count)", got)
	}
	s.set("mesh.example.", "A")
	if got := d.queryAll(t.Context()).TTL; got != 7*time.Second {
		t.Errorf("ttl %v of no such name, want the least of the SOA's", got)
	}
	s.edit(func() { s.ttl = 0 })
	s.set("mesh.example.", "A", "10.0.0.1")
	if got := d.queryAll(t.Context()).TTL; got <= 0 || got > time.Second {
		t.Errorf("ttl %v, want something short for 0", got)
	}
}

func TestSamplesArePartialResults(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", ips(20)...)
	s.edit(func() { s.sample = 8 })
	d := mustNew(t, testConfig(s))
	seen := map[string]bool{}
	for round := range 40 {
		kind, addrs, err := queryOnce(t, d)
		if err != nil || len(addrs) != 8 {
			t.Fatalf("have %v, %v", addrs, err)
		}
		if round > 0 && kind != "partial" {
			t.Errorf("round %d: a sample has the kind %s", round, kind)
		}
		for _, a := range addrs {
			seen[a] = true
		}
	}
	if len(seen) != 20 {
		t.Errorf("saw %d, want all 20", len(seen))
	}
	s.edit(func() { s.sample = 0 })
	kind := ""
	for range returnedRounds + goneMax + 2 {
		kind, _, _ = queryOnce(t, d)
	}
	if kind != "complete" {
		t.Errorf("the result is still %s, although all responses are the same", kind)
	}
}

func TestANodeThatReturnsShowsThatResponsesAreSamples(t *testing.T) {
	s, all := &sampler{}, ips(20)
	late := 0
	for i := range 40 { // 18 of 20 nodes, so less than a quarter changes in each round
		if !s.observe(slices.Concat(all, all)[i*7%20 : i*7%20+18]) {
			late++
		}
	}
	if late > 4 {
		t.Errorf("%d of 40 samples were used as complete results", late)
	}
}

func TestResponsesWithOneNodeCanBeSamples(t *testing.T) {
	s, all := &sampler{}, ips(5)
	late := 0
	for i := range 40 {
		if !s.observe(all[i*3%5 : i*3%5+1]) {
			late++
		}
	}
	if late > 1 {
		t.Errorf("%d of 40 samples were used as complete results, want only the first", late)
	}
}

func TestEqualSamplesInARowAreNotACompleteResult(t *testing.T) {
	s, all := &sampler{}, ips(5)
	s.observe(all[:1])
	for range 3 {
		if !s.observe(all[1:2]) {
			t.Fatal("a sample was used as a complete result, which withdraws the first node")
		}
	}
	if s.observe(all[1:2]) {
		t.Error("after the fourth equal response, the other node must be withdrawn")
	}
}

func TestARollingUpdateIsNotASample(t *testing.T) {
	s, all := &sampler{}, ips(40)
	late := 0
	for i := range 30 {
		if s.observe(all[i : i+10]) { // one node is replaced in each round
			late++
		}
	}
	if late != 0 {
		t.Errorf("%d rounds of a rolling update were used as samples", late)
	}
}

func TestOnlyARecordThatReturnsProvesSamples(t *testing.T) {
	s := newServer(t)
	all := ips(6)
	cfg := testConfig(s)
	cfg.Sampling = always
	d := mustNew(t, cfg)
	want := func(when string, records []string, isProven bool) {
		t.Helper()
		s.set("mesh.example.", "A", records...)
		if got, _ := d.queryAll(t.Context()).Seen.(discovery.Partial); !got.Sample || got.Unproven == isProven {
			t.Fatalf("%s: %+v", when, got)
		}
	}
	want("at first", all[:3], false)
	want("after a deployment", all[3:], false)
	for range 2 * returnedRounds {
		want("from a cache", all[3:], false)
	}
	for range 2 * returnedRounds {
		want("after a return, and from a cache", all[2:5], true)
	}
	want("with fewer records", all[2:4], true)
	want("after a response that had all", all[2:3], false)
	s.set("mesh.example.", "A")
	wantResult(t, d, "complete", "", "")
}

func TestANameWithoutRecordsIsShownAsSkipped(t *testing.T) {
	cfg := testConfig(newServer(t))
	found, err := discovery.Look(t.Context(), mustNew(t, cfg))
	if err != nil || len(found.Skipped) != 1 || found.Skipped[0].What != cfg.Names[0] {
		t.Errorf("got %+v, %v", found, err)
	}
}
