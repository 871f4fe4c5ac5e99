package config

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/userfile/userfiletest"
	"github.com/starlingmesh/starling/overlay/keys"
)

const minimal = "cluster: c\nlisten: 127.0.0.1:0\nsecurity: {insecure: true}\n"

// loadAmong loads the file "f" in a directory that has the files.
func loadAmong(t *testing.T, files map[string]string) (Config, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Load("f")
	c.Files = nil
	return c, err
}

func TestEveryWayToSaveTheFilesGivesTheSameConfiguration(t *testing.T) {
	clean := map[string]string{
		"f":      "# München\ncluster: c\nsecurity: {key: 'file:key'}\nforward_file: routes\n---\n",
		"key":    keys.New().Reveal() + "\n",
		"routes": "- &a {method: a, url: 'http://localhost/'}\n- {<<: *a, method: b}\n",
	}
	want, err := loadAmong(t, clean)
	if err != nil || len(want.Forward) != 2 || want.Forward[1].URL != "http://localhost/" {
		t.Fatalf("%+v, %v", want.Forward, err)
	}
	for way, save := range userfiletest.Ways {
		files := map[string]string{}
		for name, text := range clean {
			files[name] = string(save(text))
		}
		if got, err := loadAmong(t, files); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", way, got, err)
		}
	}
}

func TestWholeNumbersCanHaveOtherForms(t *testing.T) {
	for text, want := range map[string]int{"1e3": 1000, "5.0": 5, "0x10": 16, "0o10": 8, "1_000": 1000, "007": 7, "+3": 3} {
		if got := mustParse(t, "api: {calls_max: "+text+"}").API.CallsMax; got != want {
			t.Errorf("%s is %d, want %d", text, got, want)
		}
	}
}

func TestAnEmptySecretIsAnErrorWhereItIsNeeded(t *testing.T) {
	for text, want := range map[string]string{
		"cluster: c\nsecurity: {key: 'file:empty'}":                                              "f:2: security.key: empty is empty; write the secret into it",
		minimal + "gateway: {listen: ':1', token: 'file:empty'}":                                 "f:4: gateway.token: empty is empty; write the secret into it",
		minimal + "forward: [{method: m, url: 'http://localhost/', headers: {A: 'file:empty'}}]": "f:4: forward[0].headers.A: empty is empty; write the secret into it",
		minimal + "gateway: {token: 'file:empty', accept_token: 'file:empty'}":                   "<nil>",
	} {
		if _, err := loadAmong(t, map[string]string{"f": text, "empty": "\n"}); fmt.Sprint(err) != want {
			t.Errorf("got  %v\nwant %s", err, want)
		}
	}
}

func TestAtMostFiftyShortErrorsAreShown(t *testing.T) {
	for _, text := range []string{
		"api: {allowed_uids: [" + strings.Repeat(strings.Repeat("x", 5000)+",", 100) + "]}",
		"listen: 127.0.0.1:0\nsecurity: {insecure: true, allowed_networks: [" + strings.Repeat("x,", 1000) + "]}",
	} {
		_, err := loadAmong(t, map[string]string{"f": text})
		if got := fmt.Sprint(err); strings.Count(got, "\n") != 49 || len(got) > 50_000 || !strings.HasSuffix(got, "(only the first 50 errors are shown)") {
			t.Errorf("%d lines, %d bytes: %.200s", strings.Count(got, "\n")+1, len(got), got)
		}
	}
}

// TestEveryFileThatAKeyNamesIsChecked finds the keys by their examples, so that a new one needs a row.
func TestEveryFileThatAKeyNamesIsChecked(t *testing.T) {
	source := func(keys string) string { return "discovery: {sources: [{" + keys + "}]}" }
	http, pair := "kind: http, url: 'https://localhost', ", "certificate_file: /dev/zero, key_file: /dev/zero"
	certificates := "security: {" + pair + ", authority_file: /dev/zero}"
	route := func(key string) string {
		return "forward: [{method: m, url: 'https://localhost', " + key + ": /dev/zero}]"
	}
	texts := map[string]string{
		"forward.ca_file": route("ca_file"), "forward.pinned_certificate_file": route("pinned_certificate_file"),
		"security.certificate_file": certificates, "security.key_file": certificates, "security.authority_file": certificates,
		"gateway.certificate_file": "gateway: {listen: ':1', " + pair + "}", "gateway.key_file": "gateway: {listen: ':1', " + pair + "}",
		"forward_file":          "forward_file: /dev/zero",
		"file.path":             source("kind: file, path: /dev/zero"),
		"http.token_file":       source(http + "token_file: /dev/zero"),
		"http.password_file":    source(http + "username: u, password_file: /dev/zero"),
		"http.ca_file":          source(http + "ca_file: /dev/zero"),
		"http.certificate_file": source(http + pair), "http.key_file": source(http + pair),
		"dns.tls_ca":            source("kind: dns, names: [a], transport: tls, nameservers: [127.0.0.1], tls_name: a, tls_ca: /dev/zero"),
		"dns.resolv_conf":       source("kind: dns, names: [a], resolv_conf: /dev/zero"),
		"gossip.keyring_file":   source("kind: gossip, keyring_file: /dev/zero"),
		"announce.keyring_file": source("kind: announce, keyring_file: /dev/zero"),
		"kubernetes.kubeconfig": source("kind: kubernetes, service: a, kubeconfig: /dev/zero"),
	}
	for _, k := range Keys() {
		path := strings.TrimPrefix(k.Path, "discovery.sources.")
		written := k.Name == "cache_file" || k.Name == "snapshot_file" // by the sidecar itself
		if (strings.HasSuffix(path, "_file") || strings.HasPrefix(k.Example(), "/etc/")) && !written && texts[path] == "" {
			t.Errorf("%s has no row", path)
		}
	}
	for key, text := range texts {
		c, err := loadAmong(t, map[string]string{"f": text})
		if got := fmt.Sprint(err, c.CheckFiles("f", nil)); !strings.Contains(got, "the input is longer than") {
			t.Errorf("%s: %s", key, got)
		}
	}
}

func TestWithCertificatesASourceThatEncryptsNeedsAKeyring(t *testing.T) {
	const certificates = "security: {certificate_file: a, key_file: a, authority_file: a}\n"
	for text, want := range map[string]bool{
		certificates + "discovery: {sources: [{kind: gossip}]}":                       true,
		certificates + "discovery: {sources: [{kind: announce}]}":                     true,
		certificates + "discovery: {sources: [{kind: gossip, encryption: off}]}":      false,
		certificates + "discovery: {sources: [{kind: gossip, keyring_file: ring}]}":   false,
		certificates + "discovery: {sources: [{kind: announce, keyring_file: ring}]}": false,
		certificates + "discovery: {sources: [{kind: kubernetes, services: [a]}]}":    false,
		"security: {key: 'file:key'}\ndiscovery: {sources: [{kind: gossip}]}":         false,
	} {
		c, err := loadAmong(t, map[string]string{
			"f": "cluster: c\n" + text, "ring": strings.Repeat("A", 43) + "=", "key": keys.New().Reveal(),
		})
		if err != nil {
			t.Fatal(err)
		}
		problems := c.CheckFiles("f", nil)
		stopsTheStart := func(p Problem) bool { return p.Key == "discovery.sources[0]" && !c.StartsDespite(p) }
		if slices.ContainsFunc(problems, stopsTheStart) != want {
			t.Errorf("%s: %v", text, problems)
		}
	}
}
