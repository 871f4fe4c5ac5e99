package explore

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

// readLines returns the lines of a file in testdata, without its comments.
func readLines(t *testing.T, name string) (all []string) {
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if line != "" && !strings.HasPrefix(line, "#") {
			all = append(all, line)
		}
	}
	return all
}

// replay runs a line as a subtest, which fails for each fault that is not expected.
func replay(t *testing.T, line string, expected ...kind) {
	t.Run(line, func(t *testing.T) {
		t.Parallel()
		s := mustParse(t, line)
		skipWithoutClocks(t, s)
		found, _ := run(t, s, false)
		for _, k := range faults {
			switch isExpected := slices.Contains(expected, k); {
			case found[k].calls > 0 && !isExpected:
				t.Errorf("%s: %s\n    %d calls, first %s", k, line, found[k].calls, found[k].first)
			case found[k].calls == 0 && isExpected:
				t.Logf("the expected %s has not occurred; if it never does, move the line to lines.txt: %s", k, line)
			}
		}
	})
}

// A shrunk line hits its situation at once, while a seed stops hitting it when the generator changes.
func TestShrunkLinesHaveNoUntrueCall(t *testing.T) {
	quick.SkipHeavy(t)
	for _, line := range readLines(t, "lines.txt") {
		replay(t, line)
	}
}

// An expected failure that passes is only logged, because a few findings depend on the order of goroutines.
func TestExpectedFailuresHaveNoOtherFault(t *testing.T) {
	quick.SkipHeavy(t)
	for _, entry := range readLines(t, "expected.txt") {
		words, line, _ := strings.Cut(entry, ": ")
		var expected []kind
		for word := range strings.FieldsSeq(words) {
			if !slices.Contains(faults, kind(word)) {
				t.Fatalf("%s is not one of %v: %s", word, faults, entry)
			}
			expected = append(expected, kind(word))
		}
		replay(t, line, expected...)
	}
}
