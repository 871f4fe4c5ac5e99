package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// loadWith loads a valid configuration with further keys, and a file of routes.
func loadWith(t *testing.T, keys, routes string) (Config, error) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv(envForwardFile, filepath.Join(dir, "routes"))
	for name, text := range map[string]string{"config": "cluster: a\nlisten: 127.0.0.1:0\nsecurity: {insecure: true}\n" + keys, "routes": routes} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return Load(filepath.Join(dir, "config"))
}

func TestMistakesInRoutesAndGatewayAreErrors(t *testing.T) {
	for route, want := range map[string]string{
		`{url: "http://localhost/"}`:                        "[0].method",
		`{method: starling.ping, url: "http://localhost/"}`: "[0].method",
		`{method: m}`: "[0].url",
		`{method: m, url: "http://localhost/", health_url: "http://a.invalid/"}`:       "[0].health_url",
		`{method: m, url: "http://localhost/", ca_file: a}`:                            "https",
		`{method: m, url: "http://localhost/", healthy_for: 1s}`:                       "needs health_url",
		`{method: m, url: "http://localhost/", success_statuses: [4]}`:                 "between 200",
		`{method: m, url: "ftp://localhost/"}`:                                         "https",
		`{method: m, url: "http://10.0.0.1/"}`:                                         "the host must be",
		`{method: m, url: "http://localhost.example/"}`:                                "the host must be",
		`{method: m, url: "http://localhost:0/"}`:                                      "port",
		`{method: m, url: "http://u:hush@localhost/"}`:                                 "password",
		`{method: m, url: "http://localhost/?k=hush", subpaths: true}`:                 "query",
		`{method: m, url: "http://localhost/", verbs: [CONNECT]}`:                      "[0].verbs",
		`{method: m, url: "http://localhost/", headers: {A: "hush\nB: c"}}`:            "line break",
		`{method: m, url: "http://localhost/", pass_headers: [upgrade]}`:               "itself",
		`{method: m, url: "http://localhost/", subpath: true}`:                         `did you mean "subpaths"`,
		`{method: m, url: "http://localhost/"}, {method: m, url: "http://localhost/"}`: "already",
	} {
		for _, texts := range [][2]string{{"forward: [" + route + "]", ""}, {"", "[" + route + "]"}} {
			if _, err := loadWith(t, texts[0], texts[1]); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
				t.Errorf("%q: %v, want %q", texts, err, want)
			}
		}
	}
	for keys, want := range map[string]string{
		`{listen: ":1"}`: "gateway.token", `{listen: ":1", token: hush}`: "at least 16", `{listen: ":1", token: 0123456789abcdef, key_file: a}`: "together",
		`{listen: ":1", trusted_networks: [0.0.0.0/0]}`:       "all addresses",
		`{listen: ":1", trusted_networks: ["::ffff:0:0/96"]}`: "all addresses",
		`{listen: ":1", trusted_networks: [a]}`:               "networks[0]",
	} {
		if _, err := loadWith(t, "gateway: "+keys, ""); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}

func TestRoutesOfTheFileReplaceOthersAndSecretsAreHidden(t *testing.T) {
	c, err := loadWith(t, `
gateway: {listen: ":1", token: hush-0123456789abcdef, accept_token: "file:/missing"}
forward: [{method: a, url: "http://localhost/?key=hush"}, {method: b, url: "http://localhost/old"}]`,
		`[{method: b, url: "http://localhost/new", headers: {X-Key: hush}}]`)
	if err != nil {
		t.Fatal(err)
	}
	if r := c.Routes(); len(r) != 2 || r[1].URL != "http://localhost/new" || r[1].Headers["X-Key"] != "hush" {
		t.Errorf("routes: %+v", r)
	}
	if text := c.Redacted(); strings.Contains(text, "hush") || !strings.Contains(text, "X-Key") {
		t.Error(text)
	}
	before := c
	before.Forward, before.Gateway.Token = nil, "another"
	if keys := NeedRestart(before, c); len(keys) > 0 {
		t.Errorf("%v need a restart", keys)
	}
}

func TestAMistakeCostsOnlyItsRoute(t *testing.T) {
	route := func(method string) string { return "{method: " + method + ", url: 'http://localhost/'}" }
	list := func(routes ...string) string { return "[" + strings.Join(routes, ", ") + "]" }
	var many, first []string
	for i := range 40 {
		many = append(many, route(fmt.Sprint("m", i)))
		first = append(first, fmt.Sprint("m", i))
	}
	typo := "{method: b, url: 'http://localhost/', verb: [PUT]}"
	for _, c := range []struct{ forward, file, want string }{
		{list(route("a"), typo, route("c")), "", "a c"},
		{"", list(route("a"), typo, route("c")), "a c"},
		{list(route("a"), route("b")), list(typo), "a"},
		{list(route("a")), "- {method: b", "a"},
		{route("a"), list(route("c")), "c"},
		{list("text", "null", route("a"), route("a")), "", "a"},
		{list(route("'${UNSET}'"), "{method: b, url: 'http://localhost/', headers: {A: 'file:/missing'}}", route("c")), "", "c"},
		{list(many[:20]...), list(many[20:]...), strings.Join(first[:32], " ")},
	} {
		cfg, err := Tolerate(loadWith(t, "forward: "+c.forward, c.file))
		var methods []string
		for _, r := range cfg.Routes() {
			methods = append(methods, r.Method)
		}
		if err != nil || len(cfg.Skipped) == 0 || strings.Join(methods, " ") != c.want {
			t.Errorf("%+v: routes %v, skipped %v, error %v", c, methods, cfg.Skipped, err)
		}
	}
	if _, err := Tolerate(loadWith(t, "advertise: x\nforward: ["+strings.Repeat("{},", 100)+"]", "")); err == nil {
		t.Error("mistakes in routes hide another one")
	}
}

func TestTrustedNetworksUnderstandIPv4InIPv6Form(t *testing.T) {
	for text, want := range map[string]string{
		"::ffff:10.1.2.3": "10.1.2.3/32", "::ffff:10.1.2.0/120": "10.1.2.0/24", "::ffff:a01:203": "10.1.2.3/32",
		"10.1.2.0/24": "10.1.2.0/24", "fd00::/8": "fd00::/8",
	} {
		g := Gateway{TrustedNetworks: []string{text}}
		if got := g.Networks()[0].String(); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}

func TestAllowedNetworksUnderstandIPv4InIPv6Form(t *testing.T) {
	s := Security{AllowedNetworks: []string{"::ffff:10.1.2.0/120"}}
	if got := s.Networks()[0].String(); got != "10.1.2.0/24" {
		t.Errorf("the network is %s", got)
	}
}
