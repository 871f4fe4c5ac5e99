package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// breadthOptions select what the benchmark of features measures.
type breadthOptions struct {
	pattern *regexp.Regexp
	trees   []string
	rounds  int
	cell    time.Duration
	report  bool
	keep    bool
}

const (
	breadthRounds = 5
	breadthCell   = 40 * time.Millisecond
)

func parseBreadth(args []string) (o breadthOptions, err error) {
	f := flag.NewFlagSet("bench breadth", flag.ContinueOnError)
	about := "a regular `expression` that selects rows by feature, value and interface, such as '^call 1MB (Go|Node)'"
	about += "\nfeatures: " + strings.Join(featureNames(), ", ")
	pattern := f.String("rows", "", about)
	trees := f.String("starling", "..", "source `directories` of Starling; the first is compared with the others")
	f.IntVar(&o.rounds, "rounds", breadthRounds, "rounds after the warm-up; each measures each system once")
	f.DurationVar(&o.cell, "cell", breadthCell, "duration of one measurement, which has at least one operation")
	f.BoolVar(&o.report, "report", false, "after a whole run, write the benchmark pages")
	f.BoolVar(&o.keep, "keep", false, "keep the temporary directories with configurations and logs")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.trees = list(*trees)
	if o.pattern, err = regexp.Compile(*pattern); err != nil {
		return o, fmt.Errorf("-rows: %w", err)
	}
	if !slices.ContainsFunc(allFeatures, func(f feature) bool { return len(f.cases(o.pattern)) > 0 }) {
		return o, fmt.Errorf("-rows %s selects no row; -help lists the features", *pattern)
	}
	if len(o.trees) == 0 || o.rounds < 1 || o.cell <= 0 || f.NArg() > 0 {
		return o, errors.New("want at least one source directory, positive numbers and no other arguments")
	}
	isWhole := *pattern == "" && slices.Equal(o.trees, []string{".."})
	if o.report && (!isWhole || o.rounds < breadthRounds || o.cell < breadthCell) {
		return o, errors.New("-report publishes one whole run of this source tree, with at least the default rounds; " +
			"remove -rows, -starling, -rounds and -cell")
	}
	return o, nil
}

// runBreadth measures all selected rows, also after one has failed.
func runBreadth(ctx context.Context, args []string) error {
	o, err := parseBreadth(args)
	if err != nil {
		return err
	}
	b, err := newBuilder(o.trees)
	if err != nil {
		return err
	}
	run := &breadthRun{Setting: settingAtStart(ctx, o.report), Rounds: o.rounds}
	say("%s; load average %s", run.Machine, run.Load)
	if run.Versions, err = buildBreadth(ctx, o, b); err != nil {
		return err
	}
	began := time.Now()
	for _, f := range allFeatures {
		rows, err := measureFeature(ctx, o, b, f)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			say("FAILED: %v", err)
		}
		rows.writeTable(os.Stdout, o.trees[1:])
		run.Rows = append(run.Rows, rows...)
	}
	say("%d rows have taken %v", len(run.Rows), time.Since(began).Round(time.Second))
	if failures := run.Rows.Failures(); failures != "" {
		err = fmt.Errorf("these rows have failed: %s", failures)
	}
	if o.report {
		err = errors.Join(err, publishRows(root, breadthFile, run, "feature"))
	}
	return err
}

// buildBreadth builds and installs what the selected rows need, and returns the versions of the systems.
func buildBreadth(ctx context.Context, o breadthOptions, b *builder) (versions []string, err error) {
	for _, f := range allFeatures {
		for _, selected := range f.cases(o.pattern) {
			needs := workload{language: libraries[selected.way.language]}
			for _, c := range f.clusters(o) {
				if err := b.prepare(ctx, needs, c); err != nil {
					return nil, err
				}
				if !slices.Contains(versions, c.version) {
					versions = append(versions, c.version)
				}
			}
		}
	}
	return versions, nil
}
