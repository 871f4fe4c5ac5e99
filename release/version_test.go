package release

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the version into the files")

// copies has the text before the version in each file.
var copies = map[string]string{
	"charts/example/Chart.yaml":       `name: starling\s+version: `,
	"charts/starling/Chart.yaml":      `\n(?:version|appVersion): `,
	"clients/node/package-lock.json":  npmPackage,
	"clients/node/package.json":       npmPackage,
	"clients/python/pyproject.toml":   `\nversion = "`,
	"examples/chat/package-lock.json": npmPackage,
	"node/version.go":                 `const nextVersion = "`,

	"cmd/starling/testdata/script/inject.txtar": `ghcr.io/starlingmesh/starling:`,
	"release/image/main.go":                     `ghcr.io/starlingmesh/starling:`,
}

const npmPackage = `"name": "@starlingmesh/client",\s+"version": "`

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEveryCopyOfTheVersionIsCurrent(t *testing.T) {
	version := strings.TrimSpace(read(t, "VERSION"))
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(version) {
		t.Fatalf("VERSION has %q, want three numbers such as 1.2.3", version)
	}
	for name, before := range copies {
		place, text := regexp.MustCompile(`(`+before+`)[\d.]+`), read(t, name)
		want := place.ReplaceAllString(text, "${1}"+version)
		switch {
		case !place.MatchString(text):
			t.Errorf("%s has no version after %s", name, before)
		case text == want:
		case *update:
			if err := os.WriteFile("../"+name, []byte(want), 0o644); err != nil {
				t.Error(err)
			}
		default:
			t.Errorf("%s does not have the version %s; run `make generate`", name, version)
		}
	}
}
