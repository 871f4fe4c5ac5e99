package charttest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pmezard/go-difflib/difflib"
)

// Only defaults.yaml is whole. The golden file of each other example shows what its values change.
func TestEveryExampleIsAsItsGoldenFile(t *testing.T) {
	defaults := goldenParts(t, "defaults")
	eachExample(t, func(t *testing.T, name string, _ map[string]string, _ string) {
		if name != "defaults" {
			current(t, filepath.Join("golden", name+".diff"), differences(t, defaults, goldenParts(t, name)))
			return
		}
		var whole strings.Builder
		for _, part := range sorted(defaults) {
			fmt.Fprintf(&whole, "# %s\n%s\n", part, defaults[part])
		}
		current(t, filepath.Join("golden", "defaults.yaml"), whole.String())
	})
}

// goldenParts returns the files and the notes of an example. It masks the version, so that a release changes none.
func goldenParts(t *testing.T, example string) map[string]string {
	t.Helper()
	w := exampleWorld(t, example)
	// Checksums depend on the version too, so it cannot be replaced in the result.
	w.chart.Metadata.Version = "VERSION"
	w.chart.Metadata.AppVersion = "VERSION"
	parts, notes := w.mustRender(t)
	parts["NOTES"] = regexp.MustCompile(`(?m)^`).ReplaceAllString(strings.TrimSpace(notes), "# ")
	for name, text := range parts {
		parts[name] = strings.TrimSpace(text)
	}
	return parts
}

// differences returns a unified diff. It has no line numbers, because each new line of a template would change them.
func differences(t *testing.T, defaults, parts map[string]string) string {
	t.Helper()
	var b strings.Builder
	for _, name := range sorted(defaults) {
		if parts[name] == "" {
			fmt.Fprintf(&b, "# without %s\n", name)
		}
	}
	lineNumbers := regexp.MustCompile(`(?m)^@@ .*`)
	for _, name := range sorted(parts) {
		diff := difflib.UnifiedDiff{B: difflib.SplitLines(parts[name]), Context: 1}
		if defaults[name] != "" {
			diff.A = difflib.SplitLines(defaults[name])
		}
		text, err := difflib.GetUnifiedDiffString(diff)
		if err != nil {
			t.Fatal(err)
		}
		if text != "" {
			fmt.Fprintf(&b, "# %s\n%s", name, lineNumbers.ReplaceAllString(text, "@@"))
		}
	}
	return b.String()
}
