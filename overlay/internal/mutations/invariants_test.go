package mutations

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

var table = slices.Concat(links, broadcast, topics, directory, calls, state, recovery)

// open has the codes of the invariants without a mutation, and the reasons.
var open = map[string]string{}

// invariants returns the text of each invariant in docs/contributing/invariants.md by its code.
func invariants(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile(root + "/docs/contributing/invariants.md")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^\| ([A-Z]\d+) \| (.*) \|$`).FindAllStringSubmatch(string(text), -1) {
		all[m[1]] = m[2]
	}
	if len(all) < 40 {
		t.Fatalf("docs/contributing/invariants.md has only %d invariants", len(all))
	}
	return all
}
