package figures

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// row is a figure.
type row struct {
	nodes int
	what  string
	paper string // the figure in the paper; empty: there is none
	goal  goal
	got   float64
	why   string // why the goal can be missed
}

// goal is a maximum or a minimum.
type goal struct {
	isMax bool
	limit float64
	none  bool // the figure only must not get worse
}

func atMost(v float64) goal  { return goal{isMax: true, limit: v} }
func atLeast(v float64) goal { return goal{limit: v} }

// small is for figures without a goal that are better if they are small.
var small = goal{isMax: true, none: true}

func (g goal) String() string {
	switch {
	case g.none:
		return "-"
	case g.isMax:
		return fmt.Sprintf("<= %g", g.limit)
	}
	return fmt.Sprintf(">= %g", g.limit)
}

// isWorse reports whether a figure is more than 5 % worse than before.
func (g goal) isWorse(before, now float64) bool {
	if g.isMax {
		return now > before*1.05+0.01
	}
	return now < before*0.95-0.01
}

func (r *row) String() string {
	result := "yes"
	switch {
	case r.goal.none:
		result = "-"
	case r.goal.isMax && r.got > r.goal.limit || !r.goal.isMax && r.got < r.goal.limit:
		result = strings.TrimSuffix("no: "+r.why, ": ")
	}
	return fmt.Sprintf("%s | %s | %s | %.3f | %s", r.key(), cmp.Or(r.paper, "-"), r.goal, r.got, result)
}

func (r *row) key() string { return fmt.Sprintf("%d | %s", r.nodes, r.what) }

const reportFile = "../testdata/report.golden"

// readReport returns the cells of each line of the committed report, by the key of the row.
func readReport(t *testing.T) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(reportFile)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.TrimSpace(line), " | ")
		if len(cells) != 6 {
			t.Fatalf("%s has a line with %d columns: %s", reportFile, len(cells), line)
		}
		rows[cells[0]+" | "+cells[1]] = cells
	}
	return rows
}

// sortedKeys returns the keys of the report in the order of the number of nodes.
func sortedKeys(report map[string][]string) []string {
	return slices.SortedFunc(maps.Keys(report), func(a, b string) int {
		return cmp.Or(cmp.Compare(number(report[a][0]), number(report[b][0])), strings.Compare(a, b))
	})
}

func number(text string) float64 {
	v, _ := strconv.ParseFloat(text, 64)
	return v
}

// compare compares rows with the committed report, or writes them into it. If isComplete is set, all rows with the same numbers
// of nodes must exist.
func compare(t *testing.T, rows []row, isComplete, update bool) {
	t.Helper()
	report := readReport(t)
	seen, sizes := map[string]bool{}, map[string]bool{}
	for i := range rows {
		r := &rows[i]
		seen[r.key()], sizes[strconv.Itoa(r.nodes)] = true, true
		before := report[r.key()]
		switch {
		case update:
			report[r.key()] = strings.Split(r.String(), " | ")
		case before == nil:
			t.Logf("%s does not have this figure yet: %s", reportFile, r)
		case r.goal.isWorse(number(before[4]), r.got):
			t.Errorf("this figure was %s before: %s", before[4], r)
		}
	}
	for _, key := range sortedKeys(report) {
		if isMissing := isComplete && sizes[report[key][0]] && !seen[key]; isMissing && update {
			delete(report, key)
		} else if isMissing {
			t.Errorf("this figure does not exist any more: %s", key)
		}
	}
	if !update {
		return
	}
	var b strings.Builder
	for _, key := range sortedKeys(report) {
		b.WriteString(strings.Join(report[key], " | ") + "\n")
	}
	if err := os.WriteFile(reportFile, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}
