package explore

import (
	"os"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

const (
	linesFile = "testdata/lines.txt"
	// failsMark begins a line whose cause is not repaired yet.
	failsMark = "fails: "
)

// A shrunk line hits its situation at once, while a seed stops hitting it when the generator changes.
//
// An expected failure that passes is only logged, because a few findings depend on the order of goroutines.
func TestShrunkLinesHaveNoUntrueCall(t *testing.T) {
	quick.SkipHeavy(t)
	text, err := os.ReadFile(linesFile)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		line, isExpected := strings.CutPrefix(line, failsMark)
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			found, _ := run(t, mustParse(t, line), false)
			switch k := found.worst(faults); {
			case k != "" && !isExpected:
				t.Errorf("%s: %s\n    %d calls, first %s", k, line, found[k].calls, found[k].first)
			case k == "" && isExpected:
				t.Logf("an expected failure has passed; if it always does, remove its mark: %s", line)
			}
		})
	}
}
