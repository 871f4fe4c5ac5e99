// Command testreport reads what the stages of .ci/run have written into a directory. It runs no tests.
//
//	testreport DIR STAGE   print the output of a stage, without that of the tests that passed
//	testreport DIR         print the failures, the slowest tests and the stages, and write DIR/tests.tsv
//
// The file "stages" has a line for each stage: its name, its result, and its real, user and system time in seconds. STAGE.log has
// the output of a stage, with events of `go test -json` among other lines. STAGE.NAME.xml has the JUnit report of another language.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	slowest      = 25  // number of tests in the list of the slowest
	excerptLines = 4   // lines from the start and from the end of each failure that the summary repeats
	excerptWidth = 300 // characters of each of these lines
)

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(w io.Writer, args []string) error {
	switch len(args) {
	case 1:
		return summarize(w, args[0])
	case 2:
		tests, other, err := readStage(args[0], args[1])
		for _, t := range tests {
			if t.result == failed {
				fmt.Fprintf(w, "--- FAIL: %s %s\n%s", t.suite, t.name, strings.Join(t.output, ""))
			}
		}
		fmt.Fprint(w, strings.Join(other, ""))
		return err
	default:
		return errors.New("usage: testreport DIR [STAGE]")
	}
}

func summarize(w io.Writer, dir string) error {
	stages, err := os.ReadFile(filepath.Join(dir, "stages")) //nolint:gosec // the user names the directory
	if err != nil {
		return err
	}
	var all []*test
	var table strings.Builder
	for line := range strings.Lines(string(stages)) {
		var name, result string
		var real, user, system float64
		if _, err := fmt.Sscan(line, &name, &result, &real, &user, &system); err != nil {
			return fmt.Errorf("read the stage %q: %w", line, err)
		}
		fmt.Fprintf(&table, "%-16s %-8s %5.1f min, CPU %5.1f min\n", name, result, real/60, (user+system)/60)
		tests, other, err := readStage(dir, name)
		if err != nil {
			return err
		}
		if result == "FAILED" && !slices.ContainsFunc(tests, func(t *test) bool { return t.result == failed }) {
			tests = append(tests, &test{stage: name, suite: "stage", name: name, result: failed, seconds: real, output: other})
		}
		all = append(all, tests...)
	}
	slices.SortStableFunc(all, func(a, b *test) int { return cmp.Compare(b.seconds, a.seconds) })
	printFailures(w, all)

	var record strings.Builder
	count := map[string]int{}
	file := filepath.Join(dir, "tests.tsv")
	fmt.Fprintf(w, "\n=== slowest tests (%s has all)\n", file)
	for i, t := range all {
		fmt.Fprintf(&record, "%.2f\t%s\t%s\t%s\t%s\n", t.seconds, t.result, t.stage, t.suite, t.name)
		if i < slowest { // with subtests, because the time of a test does not include its parallel subtests
			fmt.Fprintf(w, "%6.1f s  %-11s %s %s\n", t.seconds, t.stage, t.suite, t.name)
		}
		if !t.sub {
			count[t.result]++
		}
	}
	fmt.Fprintf(w, "\n=== stages\n%s\n%d skipped\n%d passed, %d failed\n", &table, count[skipped], count[passed], count[failed])
	return os.WriteFile(file, []byte(record.String()), 0o600) //nolint:gosec // the user names the directory
}

// printFailures repeats some lines of each failure, because some systems keep only the end of a long output.
func printFailures(w io.Writer, all []*test) {
	for _, t := range all {
		if t.result != failed {
			continue
		}
		fmt.Fprintf(w, "\n--- FAIL: %s %s (stage %s)\n", t.suite, t.name, t.stage)
		lines := t.output
		if len(lines) > 2*excerptLines {
			lines = slices.Concat(lines[:excerptLines], []string{"…"}, lines[len(lines)-excerptLines:])
		}
		for _, line := range lines {
			fmt.Fprintf(w, "%.*s\n", excerptWidth, strings.TrimRight(line, "\n"))
		}
	}
}
