package repocheck

import (
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
)

// The budgets keep the manual readable in an afternoon. Words are counted as by `wc -w`, including code and comments.
const (
	guideWordsMax         = 29_290
	manualWordsMax        = 52_000 // the guides and the handwritten reference
	referencePageWordsMax = 2_500
)

// generatedReferences grow with the code, so they have no budget.
var generatedReferences = []string{"api.md", "chart.md", "cli.md", "configuration.md", "metrics.md"}

// benchmarkPages are written by the benchmarks. With a budget, new figures would displace explanations elsewhere.
var benchmarkPages = []string{
	"docs/benchmarks.md", "docs/reference/benchmarks-cluster.md",
	"docs/reference/benchmarks-outages.md", "docs/reference/benchmarks-speed.md",
}

func TestTheManualStaysWithinItsBudgets(t *testing.T) {
	var guides, reference int
	for _, page := range manualPages(t) {
		words := len(strings.Fields(read(t, page)))
		switch {
		case slices.Contains(benchmarkPages, page):
		case !strings.HasPrefix(page, "docs/reference/"):
			guides += words
		case !slices.Contains(generatedReferences, path.Base(page)):
			reference += words
			if words > referencePageWordsMax {
				t.Errorf("%s has %d words, want at most %d", page, words, referencePageWordsMax)
			}
		}
	}
	if guides > guideWordsMax {
		t.Errorf("the guides have %d words, want at most %d", guides, guideWordsMax)
	}
	if total := guides + reference; total > manualWordsMax {
		t.Errorf("the guides and the handwritten reference have %d words, want at most %d", total, manualWordsMax)
	}
}

// manualPages returns the pages that are written for users.
func manualPages(t *testing.T) []string {
	t.Helper()
	pages := []string{
		"README.md", "charts/starling/README.md",
		"rpc/client/README.md", "clients/python/README.md", "clients/node/README.md",
	}
	err := fs.WalkDir(repository, "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" && !strings.HasPrefix(name, "docs/contributing/") {
			pages = append(pages, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}
