package config

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/strategies/dns"
)

func TestTheExampleHasTheDefaults(t *testing.T) {
	t.Setenv("STARLING_KEY", keys.New().Reveal())
	c, err := Load(exampleFile)
	if err != nil {
		t.Fatal(err)
	}
	want := Default()
	want.Files, want.Cluster, want.Security.Key, want.Discovery.Sources = c.Files, c.Cluster, c.Security.Key, []Source{}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("config.example.yaml contains\n%+v\nwant the defaults\n%+v", c, want)
	}
}

func TestEverySourceInTheExampleIsValid(t *testing.T) {
	t.Setenv("STARLING_KEY", keys.New().Reveal())
	text := strings.Replace(readFile(t, exampleFile), "sources: []", "sources:", 1)
	text = regexp.MustCompile(`(?m)^  # (  (  [a-z]|- kind))`).ReplaceAllString(text, "  $1")
	c := mustParse(t, text)
	if err := c.Validate("f"); err != nil {
		t.Error(err)
	}
	if len(c.Discovery.Sources) != len(Kinds) {
		t.Errorf("config.example.yaml contains %d sources, want %d", len(c.Discovery.Sources), len(Kinds))
	}
}

func TestTheExampleFitsOnThreeScreens(t *testing.T) {
	if lines := strings.Count(readFile(t, exampleFile), "\n"); lines > 130 {
		t.Errorf("config.example.yaml has %d lines", lines)
	}
}

func TestEveryKeyHasADescription(t *testing.T) {
	for _, k := range Keys() {
		if len(k.Doc) < 10 {
			t.Errorf("%s has no description", k.Path)
		}
		if (k.Type == "duration" || k.Type == "size" || k.Type == "integer") && k.Allowed() == "" {
			t.Errorf("%s has no range", k.Path)
		}
	}
}

func TestParseReadsAllFormsOfValues(t *testing.T) {
	t.Setenv("STARLING_PORT", "7001")
	secret := t.TempDir() + "/key"
	if err := os.WriteFile(secret, []byte("sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := mustParse(t, `
cluster: ${UNSET_NAME:-shop}
security: {key: "file:`+secret+`"}
api: {message_max: 64KiB}
tuning: {dial_timeout: 500ms}
tags: {role: cart}
discovery:
  sources:
    - kind: dns
      names: [a.example]
      port: ${STARLING_PORT}
      removal: never
`)
	options := c.Discovery.Sources[0].Options.(*dns.Config)
	for what, ok := range map[string]bool{
		"variable's default": c.Cluster == "shop",
		"secret's file":      c.Security.Key.Reveal() == "sesame",
		"size":               c.API.MessageMax == 64<<10,
		"duration":           c.Tuning.DialTimeout == 500*time.Millisecond,
		"tag":                c.Tags["role"] == "cart",
		"number by variable": options.Port == 7001,
		"default kept":       options.Type == "auto" && c.Tuning.Peers == Default().Tuning.Peers,
		"shared source key":  c.Discovery.Sources[0].Removal == "never",
	} {
		if !ok {
			t.Errorf("%s: %+v %+v", what, c, options)
		}
	}
}

// Kubernetes sets a variable that comes from a missing annotation to an empty value.
func TestAnEmptyVariableHasTheDefault(t *testing.T) {
	t.Setenv("STARLING_EMPTY", "")
	c, err := Parse("f", []byte("log: {level: '${STARLING_EMPTY:-warn}'}\nzone: '${STARLING_EMPTY}'\n"))
	if err != nil || c.Log.Level != "warn" || c.Zone != "" {
		t.Errorf("level %q, zone %q, %v", c.Log.Level, c.Zone, err)
	}
}

func TestParseReportsErrorsWithLineAndRemedy(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"misspelt", "cluster: a\ntunnig:\n  peers: 5\n", `f:2: tunnig: unknown key; did you mean "tuning"?`},
		{"nested", "tuning:\n  peers: 5\n  link_max: 3\n", `f:3: tuning.link_max: unknown key; did you mean "links_max"?`},
		{"in a source", "discovery:\n  sources:\n    - kind: dns\n      nmaes: [a]\n", `f:4: discovery.sources[0].nmaes: unknown key; did you mean "names"?`},
		{"key of another kind", "discovery:\n  sources:\n    - kind: static\n      path: /a\n", `f:4: discovery.sources[0].path: unknown key`},
		{"valid keys", "bootstrap: {zebra: 1}", "f:1: bootstrap.zebra: unknown key (valid keys: expect, stable_for)"},
		{"unset key", "security:\n  key: ${NO_KEY}", "starling keygen"},
		{"no kind", "discovery: {sources: [{names: [a]}]}", `discovery.sources[0]: kind is missing; it must be one of static, dns, file`},
		{"unknown kind", "discovery: {sources: [{kind: statik}]}", `did you mean "static"?`},
		{"far off", "zebra: 1\n", "f:1: zebra: unknown key"},
		{"twice", "cluster: a\nzone: z\ncluster: b\n", "f:3: cluster: duplicate key; it is already set in line 1"},
		{"no duration", "tuning: {dial_timeout: 5}", `tuning.dial_timeout: must be a duration such as 500ms, 10s or 2m, not "5"`},
		{"no number", "tuning: {peers: many}", `tuning.peers: must be a whole number, not "many"`},
		{"out of range", "tuning: {peers: 400}", "tuning.peers: must be between 3 and 32, not 400"},
		{"no choice", "log: {level: inf}", `log.level: must be one of debug, info, warn, error, not "inf"; did you mean "info"?`},
		{"no such variable", "zone: ${STARLING_NO_SUCH}", "environment variable STARLING_NO_SUCH is not set"},
		{"no such secret", "security: {key: 'file:/nonexistent/key'}", "cannot read the secret: open /nonexistent/key"},
		{"list for a word", "zone: [a]", "zone: must be text"},
		{"word for a section", "tuning: 5", "tuning: must contain keys such as detection_factor"},
		{"no YAML", "a: b: c", "f:1: mapping values are not allowed"},
		{"two documents", "cluster: a\n---\nzone: b\n", "f:2: a second YAML document begins here"},
		{"fraction", "api: {calls_max: 1.5}", `api.calls_max: must be a whole number, not "1.5"`},
		{"fraction in a list", "api: {allowed_uids: [0.5]}", `api.allowed_uids[0]: must be a whole number`},
		{"point for thousands", "api: {calls_max: 2.000}", "2.000 is ambiguous"},
		{"octal", "api: {allowed_uids: [01000]}", "YAML reads 01000 as the octal number for 512"},
		{"not a number", "tracing: {sample: .nan}", "must be between 0 and 1"},
		{"empty user", "api:\n  allowed_uids:\n    - ${STARLING_NO_SUCH:-}\n", "f:3: api.allowed_uids[0]: must be a whole number, but is empty"},
		{"null in a list", "security: {deny: [a, null]}", "security.deny[1]: must be text, but is empty or null"},
		{"no space in a map", "tags: {role:cart}", "f:1: tags: an entry has no value"},
		{"twice in a map", "tags:\n  a: b\n  a: c\n", "f:3: tags.a: duplicate key; it is already set in line 2"},
		{"tag of another program", "zone: !env ZONE", "zone: YAML tags are not supported"},
		{"no-break space", "log:\n\u00a0\u00a0level: info\n", "no-break spaces"},
		{"template without quotes", "zone: {{ .zone }}", "zone: {{ }} was not replaced"},
		{"endless secret", "security: {key: 'file:/dev/zero'}", "/dev/zero: the input is longer than 65536 bytes"},
		{"many keys", "tags:\n" + strings.Repeat(" a: b\n", KeysMax+1), "tags: has 1025 keys; the limit is 1024"},
		{"many rules", "api: {rules: [" + strings.Repeat("{},", SectionsMax+1) + "]}", "api.rules: has 2049 items; the limit is 2048"},
		{"variable without braces", "zone: $ZONE", "zone: $ZONE was not replaced; write ${NAME}"},
		{"variable of another syntax", "zone: '${ZONE:?missing}'", "zone: ${ZONE:?missing} was not replaced"},
		{"template that nothing rendered", "zone: 'eu-{{ .Values.zone }}'", "{{ .Values.zone }} was not replaced"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse("f", []byte(c.text))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got  %v\nwant %s", err, c.want)
			}
		})
	}
}

func TestAllMistakesAreReportedAtOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	text := `tunnig: 1
tuning: {peers: many}
listen: nowhere
api: {mode: "99"}
security: {key: 5, insecure: [true]}
discovery: {sources: [{names: [a]}, {kind: dns}, {kind: exec, command: [sh, -c, "$FIND ${x%%.*}"]}]}
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Load(file)
	for _, want := range []string{
		"tunnig: unknown key", "tuning.peers: ", "listen: ", "api.mode: ", "cluster: ", "security.insecure: ",
		"discovery.sources[0]: kind is missing", "discovery.sources[1]: names: ",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing in:\n%v", want, err)
		}
	}
	if err != nil && strings.Contains(err.Error(), "sources[2]") {
		t.Errorf("a shell's variables in a command are refused:\n%v", err)
	}
}

func TestQuotedNumbersAndKeyFilesWithByteOrderMarkAreRead(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "key")
	key := keys.New().Reveal()
	if err := os.WriteFile(secret, []byte("\ufeff"+key+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := mustParse(t, `{cluster: c, tuning: {peers: "7"}, faults: {allowed: "true"}, security: {key: "file:`+secret+`"}}`)
	if c.Tuning.Peers != 7 || !c.Faults.Allowed || c.Security.Key.Reveal() != key {
		t.Errorf("%d peers, allowed %t, key %q", c.Tuning.Peers, c.Faults.Allowed, c.Security.Key.Reveal())
	}
}

func TestValidateReportsMissingAndConflictingKeys(t *testing.T) {
	secret := keys.New().Reveal()
	key := "security: {key: " + secret + "}\n"
	for _, c := range []struct{ name, text, want string }{
		{"no cluster", key, "cluster: required"},
		{"no key", "cluster: a\n", "security: set key"},
		{"short key", "cluster: a\nsecurity: {key: AAAA}\n", "does not begin with starling1-"},
		{"two ways", "cluster: a\nlisten: 127.0.0.1:1\nsecurity: {key: " + secret + ", insecure: true}\n", "set only one of them"},
		{"half a certificate", "cluster: a\nsecurity: {key_file: k}\n", "must be set together"},
		{"a network that does not exist", "cluster: a\nsecurity: {key: " + secret + ", deny: [a, 10.0.0.0/64]}\n", `security.deny[1]: "10.0.0.0/64" is not a valid network`},
		{"an address in place of a network", "cluster: a\nsecurity: {key: " + secret + ", allowed_networks: [10.0.0.1]}\n", `security.allowed_networks[0]: "10.0.0.1" is not a valid network`},
		{"insecure on all addresses", "cluster: a\nsecurity: {insecure: true}\n", "only if listen is a loopback address"},
		{"long socket", "cluster: a\n" + key + "api: {socket: /" + strings.Repeat("x", 120) + "}\n", "121 bytes long; a unix socket allows at most 107"},
		{"invisible character", "cluster: a\n" + key + "name: \"node-1\\u200b\"\n", `name: "node-1\u200b" contains spaces or invisible characters`},
		{"an interface", "cluster: a\n" + key + "advertise: eth0\n", "to select an interface, write its subnet"},
		{"no port", "cluster: a\n" + key + "listen: localhost\n", `listen: must be host:port, not "localhost"`},
		{"two of a kind", "cluster: a\n" + key + "discovery: {sources: [{kind: static, contacts: ['a:1']}, {kind: static, contacts: ['b:1']}]}\n", "set a different name"},
		{"a rule that another one hides", "cluster: a\n" + key + "api: {rules: [{name: '*', serve_uids: [1]}, {name: pay, serve_uids: [2]}]}\n", "api.rules[1].serve_uids: has no effect, because api.rules[0] (*)"},
		{"large message", "cluster: a\n" + key + "api: {queue_bytes: 1MiB}\n", "api.message_max: must not be greater than api.queue_bytes (1MiB), but is 4MiB"},
		{"a bucket in place of a state group", "state: {groups: [carts@shop]}\n", `state.groups[0]: "carts@shop" must consist of`},
		{"a state group twice", "state: {groups: [a, a]}\n", `state.groups[1]: "a" is listed twice`},
		{"many state groups", "state: {groups: [a, b, c, d, e, f, g, h, i]}\n", "has 9 groups; the limit is 8"},
		{"the tag of a state group", "tags: {starling.state.shop: x}\n", "is reserved; use state.groups"},
		{"a list without commas", "security: {deny: [a b]}", `security.deny[0]: "a b" contains spaces`},
		{"no names", "cluster: a\n" + key + "discovery: {sources: [{kind: dns}]}\n", "names: must have 1 to 64 entries, not 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := mustParse(t, c.text)
			if err := cfg.Validate("f"); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got  %v\nwant %s", err, c.want)
			}
		})
	}
	good := mustParse(t, "cluster: a\n"+key)
	if err := good.Validate("f"); err != nil {
		t.Errorf("a valid configuration is rejected: %v", err)
	}
}

func TestSecretsAreNeverPrinted(t *testing.T) {
	c := mustParse(t, "cluster: a\nsecurity: {key: sesame}\n")
	asJSON, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	for _, shown := range []string{fmt.Sprint(c), fmt.Sprintf("%+v %#v", c, c), writeYAML(c.Security.Key), string(asJSON)} {
		if strings.Contains(shown, "sesame") {
			t.Errorf("the secret is printed in %s", shown)
		}
	}
}

func TestANewConfigurationIsValid(t *testing.T) {
	t.Setenv("STARLING_KEY", keys.New().Reveal())
	c := mustParse(t, Example("shop"))
	if err := c.Validate("f"); err != nil {
		t.Error(err)
	}
}

func TestSchemaContainsEveryKey(t *testing.T) {
	var schema map[string]any
	if err := json.Unmarshal(Schema(), &schema); err != nil {
		t.Fatal(err)
	}
	for _, k := range Keys() {
		if name := k.Path[strings.LastIndex(k.Path, ".")+1:]; !strings.Contains(string(Schema()), `"`+name+`"`) {
			t.Errorf("the schema does not contain %s", k.Path)
		}
	}
}

func FuzzParseNeverPanics(f *testing.F) {
	f.Add(Example("c"))
	f.Add("discovery: {sources: [{kind: dns, names: [a]}]}")
	f.Add("a: &a [*a]")
	f.Add("log: &a {level: info}\ntags: {<<: [*a], b: 1.5}\n---\n")
	f.Fuzz(func(_ *testing.T, text string) {
		c, err := Parse("f", []byte(text))
		if err == nil {
			_ = c.Validate("f")
		}
	})
}

func mustParse(t *testing.T, text string) Config {
	t.Helper()
	c, err := Parse("f", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestKeysThatCanHaveSecretsAreMarked finds keys by their names, so that `starling debug` does not show a new one.
func TestKeysThatCanHaveSecretsAreMarked(t *testing.T) {
	suspicious := regexp.MustCompile(`(^|_)(key|token|password|secret|credentials?|headers|environment|url|endpoint|command)$`)
	for _, k := range Keys() {
		if k.Path == "forward.pass_headers" || k.Path == "forward.return_headers" { // they have only names
			continue
		}
		if suspicious.MatchString(k.Name) && k.Type != "secret" && k.field.Tag.Get("secret") == "" {
			t.Errorf("%s can contain a secret: use the type Secret, or add the tag secret", k.Path)
		}
	}
}
