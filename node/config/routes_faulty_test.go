package config

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/extras/forward"
)

func TestWhatRunsInThePlaceOfARouteWithAMistake(t *testing.T) {
	const a = "{method: a, url: 'http://localhost/1'}"
	const b = "{method: b, url: 'http://localhost/2'}"
	file := filepath.Join(t.TempDir(), "forward.yaml")
	var routes []forward.Route
	for _, step := range []struct{ forward, file, want string }{
		{"[{method: a, typo: 1, recover: b}, {metod: c}]", "", "a:closed>b"},
		{"[{method: a, recover: 'no method'}]", "", "a:closed>"},
		{"[" + a + "," + b + "]", "", "a:1 b:2"},
		{"7", "", "a:1 b:2"},
		{"[{method: a, url: 'http://localhost/3', typo: 1}]", "", "a:1"},
		{"[{method: a}, " + b + "]", "", "a:1 b:2"},
		{"[{metod: a, url: 'http://localhost/1'}]", "", "a:1"},
		{"[{method: a}, " + b + "]", "[{method: a, url: 'http://localhost/4'}]", "a:4 b:2"},
		{"[" + a + "]", "[{method: a", "a:4"},
		{"[" + a + "]", "[{method: a}, {method: b, url: [], url: 1}]", "a:4 b:closed>"},
		{"[]", "", ""},
	} {
		if err := os.WriteFile(file, []byte(step.file), 0o600); err != nil {
			t.Fatal(err)
		}
		c, _, _ := parse(Config{ForwardFile: file}, "starling.yaml", []byte("forward: "+step.forward))
		c.readForwardFile()
		routes = c.RoutesAfter(routes)
		var got []string
		for _, r := range routes {
			got = append(got, r.Method+":"+cmp.Or(strings.TrimPrefix(r.URL, "http://localhost/"), "closed>"+r.Recover))
		}
		slices.Sort(got)
		if strings.Join(got, " ") != step.want {
			t.Fatalf("%+v: got %s", step, got)
		}
	}
}
