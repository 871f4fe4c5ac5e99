package dns

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/discovery"
)

func withResolvConf(t *testing.T, text string) Config {
	t.Helper()
	cfg := plain()
	cfg.ResolvConf = filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(cfg.ResolvConf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestTheOptionsOfResolvConfStayWithinTheirLimits(t *testing.T) {
	const defaults = "udp 2s 2"
	for line, want := range map[string]string{
		"options timeout:0 attempts:0":  "udp 1s 1",
		"options timeout:31 attempts:6": "udp 30s 5",
		"options timeout:x attempts:x":  defaults,
		"options ndots:4 rotate":        defaults,
		"# use-vc attempts:4":           defaults,
		"nameserver not-an-address":     defaults,
	} {
		r, err := readResolv(withResolvConf(t, "nameserver 127.0.0.1\n\n"+line))
		if got := fmt.Sprint(r.transport, " ", r.timeout, r.attempts); got != want || len(r.servers) != 1 {
			t.Errorf("%s: got %s for %v (%v), want %s", line, got, r.servers, err, want)
		}
	}
}

func TestConfiguredServersNeedNoResolvConfAndIgnoreItsOptions(t *testing.T) {
	cfg := withResolvConf(t, "options use-vc")
	cfg.Nameservers = []string{"127.0.0.1"}
	if r, err := readResolv(cfg); err != nil || r.transport != udp {
		t.Errorf("got %+v (%v), want UDP", r, err)
	}
	dir := filepath.Dir(cfg.ResolvConf)
	cfg.ResolvConf = filepath.Join(dir, "missing")
	if err := cfg.CheckFiles(); err != nil {
		t.Errorf("without the file: %v", err)
	}
	cfg.ResolvConf = dir
	if err := cfg.CheckFiles(); err == nil {
		t.Error("a file that cannot be read is ignored, although it can have search domains")
	}
}

func TestASourceWithoutAServerFailsButKeepsTheServersThatItHad(t *testing.T) {
	cfg := withResolvConf(t, "")
	d := mustNew(t, cfg)
	d.client = zone{"mesh.example. A": addressesOf(0, "10.0.0.1")}
	wantResult(t, d, "nothing", "", "contains no name server")
	if err := os.WriteFile(cfg.ResolvConf, []byte("nameserver 127.0.0.1"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantResult(t, d, "complete", "10.0.0.1:7000", "")

	if err := os.Remove(cfg.ResolvConf); err != nil {
		t.Fatal(err)
	}
	wantResult(t, d, "complete", "10.0.0.1:7000", "")
	wantResult(t, mustNew(t, cfg), "nothing", "", "read resolv_conf")
}

func TestAMissingCAFileIsAnError(t *testing.T) {
	cfg := plain()
	cfg.Transport = tls
	cfg.TLSCA = filepath.Join(t.TempDir(), "missing")
	_, startErr := cfg.Source(discovery.Sidecar{})
	for _, err := range []error{startErr, cfg.CheckFiles()} {
		if err == nil || !strings.Contains(err.Error(), "tls_ca") {
			t.Errorf("got %v, want an error that names the key", err)
		}
	}
}

func TestNamesAreTriedInTheOrderOfTheResolver(t *testing.T) {
	r := resolver{ndots: 1, search: []string{".shop.", strings.Repeat("too-long.", 29)}}
	for name, want := range map[string][]string{"a": {"a.shop.", "a."}, "a.b": {"a.b.", "a.b.shop."}, "a.": {"a."}} {
		if got := r.names(name); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
