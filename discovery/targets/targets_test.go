package targets

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/userfile/userfiletest"
)

func TestErrorsContainTheLine(t *testing.T) {
	for name, tt := range map[string]struct{ file, text, want string }{
		"json syntax":     {"p.json", "[\n {\"targets\": [\n  oops]}]", "p.json:3: invalid character 'o'"},
		"json cut":        {"p.json", "[\n {\"targets\": [\n", "p.json:2: unexpected end"},
		"json empty":      {"p.json", "", "p.json:1: unexpected end"},
		"json null":       {"p.json", "null", "p.json:1: null is not a list"},
		"json key":        {"p.json", "[\n {\"target\": []}]", `p.json:2: unknown key "target"`},
		"json type":       {"p.json", "[\n {\"targets\": 7}]", "p.json:2: targets must be a list"},
		"json more":       {"p.json", "[]\n[]", "p.json:2: invalid character '[' after top-level value"},
		"json target":     {"p.json", "[\n{\"targets\": [\"10.0.0.1:7000\",\n\"no:pe\"]}]", `p.json:3: address "no:pe": port`},
		"yaml syntax":     {"p.yaml", "- targets:\n  - a:1\n - b:2\n", "p.yaml:3: did not find expected '-' indicator"},
		"yaml key":        {"p.yml", "- target: [a:1]\n", "p.yml:1: unknown key \"target\""},
		"yaml target":     {"p.yml", "- targets:\n  - 10.0.0.1:7000\n  - 10.0.0.1:0\n", `p.yml:3: address "10.0.0.1:0"`},
		"yaml documents":  {"p.yml", "- targets: [10.0.0.1:7000]\n---\n- targets: [10.0.0.2:7000]\n", "p.yml:2: a second YAML document"},
		"null group":      {"p.json", "[\nnull]", "p.json:2: this item is empty"},
		"empty group":     {"p.yaml", "- a\n-\n", "p.yaml:2: this item is empty"},
		"targets twice":   {"p.json", `[{"targets": ["a"], "targets": []}]`, "p.json:1: the group has the key targets twice"},
		"only a group":    {"p.json", `{"targets": ["a"]}`, "p.json:1: this is not a list"},
		"part of another": {"p", "a:10\na:1 a:\n", `p:2: address "a:"`},
		"list target":     {"p", "10.0.0.1:7000\n\n# comment\n10.0.0.2:\n", `p:4: address "10.0.0.2:"`},
		"not a comment":   {"p", "# n!pe was here\nn!pe\n", `p:2: address`},
		"a page":          {"p", "<html>Sign in", `p:1: address "<html>Sign:7827"`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse(tt.file, FormatOf(tt.file), 7827, []byte(tt.text))
			if err == nil || !strings.HasPrefix(err.Error(), tt.want) {
				t.Errorf("got %v, want %s", err, tt.want)
			}
		})
	}
}

func TestValidLists(t *testing.T) {
	for name, tt := range map[string]struct{ file, text, want string }{
		"empty list":      {"p", "", ""},
		"byte order mark": {"p", "\ufeff10.0.0.1:7000", "10.0.0.1:7000"},
		"empty yaml":      {"p.yaml", "# comment\n", ""},
		"empty json":      {"p.json", "[]", ""},
		"merge key":       {"p.yaml", "- &a {targets: [a:1], labels: {zone: z}}\n- {<<: *a, targets: [b:1]}\n---\n", "a:1 b:1"},
		"written by Go":   {"p.json", `[{"Targets":["a:1"],"Labels":null},{"targets":null},{}]`, "a:1"},
		"Latin-1 comment": {"p", "# M\xfcnchen\u2028a:1", "a:1"},
		"several groups":  {"p.json", `[{"targets":["a:1","b:1"]},{"targets":["c:1"],"labels":{"zone":"z"}}]`, "a:1 b:1 c:1"},
		"between blanks":  {"p", "10.0.0.1:1 10.0.0.2:1\t10.0.0.3:1\r\n10.0.0.4:1 # one", "10.0.0.1:1 10.0.0.2:1 10.0.0.3:1 10.0.0.4:1"},
		"without a port":  {"p", "10.0.0.1 fd00::1 [fd00::2] fe80::1%3 Db-0.example.", "10.0.0.1:7827 [fd00::1]:7827 [fd00::2]:7827 [fe80::1%3]:7827 db-0.example:7827"},
		"one with a port": {"p.json", `[{"targets":["10.0.0.1","[fd00::1]:9"]}]`, "10.0.0.1:7827 [fd00::1]:9"},
	} {
		t.Run(name, func(t *testing.T) {
			entries, err := Parse(tt.file, FormatOf(tt.file), 7827, []byte(tt.text))
			var got []string
			for _, e := range entries {
				got = append(got, e.Addr)
			}
			if err != nil || strings.Join(got, " ") != tt.want {
				t.Errorf("got %v, %v; want %s", got, err, tt.want)
			}
		})
	}
}

func TestEveryFormatAndEncodingGivesTheSameList(t *testing.T) {
	for text, format := range map[string]string{
		"# cart\n[::1]\nb:1\n": List, "[\n\"::1\", \"b:1\"]\n": JSON, `[{"targets": ["::1"]}, "b:1"]`: JSON,
		"# cart\n- ::1\n- b:1\n---\n": YAML, "---\n- targets: ['::1', b:1]\n": YAML,
	} {
		for way, save := range userfiletest.Ways {
			for _, format := range []string{format, Auto} {
				if got, err := Parse("p", format, 7, save(text)); err != nil || len(got) != 2 || got[0].Addr != "[::1]:7" || got[1].Addr != "b:1" {
					t.Errorf("%q, %s, %s: %v, %v", text, way, format, got, err)
				}
			}
		}
	}
}

func TestTheLengthOfAListIsLimited(t *testing.T) {
	text := strings.Repeat("10.0.0.1\n", Max)
	if _, err := Parse("p", List, 1, []byte(text)); err != nil {
		t.Error(err)
	}
	if _, err := Parse("p", List, 1, []byte(text+"10.0.0.2\n")); err == nil || !strings.Contains(err.Error(), "p:16385: more than 16384 targets") {
		t.Errorf("got %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("p.json", []byte(`[{"targets": ["10.0.0.1:7000"], "labels": {"zone": "a"}}]`))
	f.Add("p.yaml", []byte("- targets:\n  - 10.0.0.1:7000\n  labels: {zone: a}\n"))
	f.Add("p", []byte("10.0.0.1:7000 # one\r\n[fd00::1]"))
	f.Fuzz(func(_ *testing.T, name string, data []byte) {
		_, _ = Parse(name, FormatOf(name), 7827, data)
		_, _ = Parse(name, Auto, 7827, data)
	})
}

func TestANameWithAFinalDotIsLookedUpAsAbsoluteFirst(t *testing.T) {
	for _, c := range []struct {
		list string
		err  error // of the absolute lookup
		want string
	}{
		{"db", nil, "db"},
		{"DB.", nil, "db."},
		{`["db.:7"]`, nil, "db."},
		{"db.", discovery.Classed(discovery.NotFound, "no such host"), "db. db"},
		{"db.", discovery.Classed(discovery.Unavailable, "SERVFAIL"), "db."},
	} {
		synctest.Test(t, func(t *testing.T) {
			var asked []string
			names := discovery.NewNames(func(_ context.Context, host string) ([]netip.Addr, error) {
				asked = append(asked, host)
				if host == "db." && c.err != nil {
					return nil, c.err
				}
				return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
			})
			entries, _ := Parse("p", Auto, 7, []byte(c.list))
			found, _ := names.Candidates(t.Context(), entries)
			if strings.Join(asked, " ") != c.want || (len(found) > 0 && found[0].Host != "db") {
				t.Errorf("%s, %v: looked up %q and found %v; want %q, and the host db", c.list, c.err, asked, found, c.want)
			}
		})
	}
}
