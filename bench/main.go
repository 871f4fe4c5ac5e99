package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// options select what is measured, and for how long.
type options struct {
	workloads []workload
	sizes     []int
	trees     []string
	systems   []string
	rounds    int
	cell      time.Duration
	budget    int // MiB
	profile   string
	report    bool
	build     bool
	keep      bool
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(os.Stderr, "bench: %v\n", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	about := []string{"what to measure (default: all without a *; none with -report only writes the pages)"}
	for _, w := range workloads {
		mark := "*"
		if slices.ContainsFunc(published, w.is) {
			mark = " "
		}
		about = append(about, fmt.Sprintf("%s %-18s %s; nodes: %v", mark, w.name, w.about, w.nodes()))
	}
	names := f.String("workloads", "", strings.Join(about, "\n"))
	sizes := f.String("n", "", "numbers of nodes, instead of those of each workload")
	trees := f.String("starling", "..", "source `directories` of Starling; the first is compared with the others, for example ..,/tmp/release")
	systems := f.String("systems", strings.Join(products, ","), "systems to compare with Starling")
	f.IntVar(&o.rounds, "rounds", 0, "rounds after the warm-up; each measures each system once (default: 3 to 9)")
	f.DurationVar(&o.cell, "cell", 0, "duration of one measurement (default: 250ms for most workloads)")
	f.IntVar(&o.budget, "budget", 0, "memory budget of a sidecar in `MiB`, as the chart sets it (128); a workload fails if a sidecar needs more")
	f.StringVar(&o.profile, "profile", "", "after the rounds, write CPU profiles of Starling's sidecars and applications to this `directory`")
	f.BoolVar(&o.report, "report", false, "after a whole run, write the benchmark pages")
	f.BoolVar(&o.build, "build", false, "only build and install what the workloads need")
	f.BoolVar(&o.keep, "keep", false, "keep the temporary directories with configurations and logs")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	for _, word := range list(*sizes) {
		n, err := strconv.Atoi(word)
		if err != nil || n < 2 || n > 250 {
			return o, fmt.Errorf("-n %s: want a comma-separated list of numbers from 2 to 250", *sizes)
		}
		o.sizes = append(o.sizes, n)
	}
	if *names == "" {
		o.workloads = published
	}
	for _, name := range list(*names) {
		if w, ok := findWorkload(name); ok {
			o.workloads = append(o.workloads, w)
		} else if name != "none" {
			return o, fmt.Errorf("-workloads: there is no workload %s; -help lists them", name)
		}
	}
	o.trees, o.systems = list(*trees), list(*systems)
	for _, word := range o.systems {
		if !slices.Contains(products, word) {
			return o, fmt.Errorf("-systems %s: want some of %s", *systems, strings.Join(products, ","))
		}
	}
	if len(o.trees) == 0 || o.rounds < 0 || o.cell < 0 || o.budget < 0 || f.NArg() > 0 {
		return o, errors.New("want at least one source directory, no negative numbers and no other arguments")
	}
	if o.report && o.partial(*names) {
		return o, errors.New("-report publishes one whole run of this source tree with the default settings; " +
			"remove -workloads, -n, -systems, -starling, -budget and -cell")
	}
	return o, nil
}

// partial reports whether the options measure less than the published run, or something else.
func (o options) partial(workloadNames string) bool {
	omitted := func(product string) bool { return !slices.Contains(o.systems, product) }
	fewer := workloadNames != "" && workloadNames != "none" || len(o.sizes) > 0 || slices.ContainsFunc(products, omitted)
	return fewer || !slices.Equal(o.trees, []string{".."}) || o.budget > 0 || o.cell > 0
}

func list(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// run measures all workloads, also after one has failed.
func run(ctx context.Context, args []string) error {
	if len(args) > 0 && args[0] == "outages" {
		return runOutages(ctx, args[1:])
	}
	if len(args) > 0 && args[0] == "scale" {
		return runScale(ctx, args[1:])
	}
	if len(args) > 0 && args[0] == "breadth" {
		return runBreadth(ctx, args[1:])
	}
	o, err := parse(args)
	if err != nil {
		return err
	}
	if o.report && len(o.workloads) == 0 {
		return publishAgain(root)
	}
	began := time.Now()
	setting := settingAtStart(ctx, o.report)
	say("%s; load average %s", setting.Machine, setting.Load)
	b, err := newBuilder(o.trees)
	if err != nil {
		return err
	}
	var unbuilt []string
	for _, w := range o.workloads { // before all measurements, which then find the errors again
		for _, c := range o.clusters(w, 2) {
			if err := b.prepare(ctx, w, c); err != nil && !slices.Contains(unbuilt, err.Error()) {
				unbuilt = append(unbuilt, err.Error())
			}
		}
	}
	for _, text := range unbuilt {
		say("FAILED: %s", text)
	}
	if o.build && len(unbuilt) > 0 {
		return errors.New("not everything could be built")
	}
	if o.build {
		return nil
	}
	results, err := measureAll(ctx, o, b, setting)
	say("the run has taken %v", time.Since(began).Round(time.Second))
	if o.report && ctx.Err() == nil {
		err = errors.Join(err, publish(root, results))
	}
	return err
}

// measureAll prints each result when it is complete.
func measureAll(ctx context.Context, o options, b *builder, setting Setting) (page, error) {
	var results page
	var failed []error
	for _, w := range o.workloads {
		if len(o.sizes) > 0 {
			w.sizes = o.sizes
		}
		for _, size := range w.nodes() {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			say("%s, %d nodes: %s", w.name, size, w.about)
			r, err := measure(ctx, o, b, w, size)
			r.Setting = setting
			results = append(results, r)
			if len(r.Series) > 0 {
				r.print(os.Stdout, w)
			}
			if err != nil {
				say("FAILED: %v", err)
				failed = append(failed, fmt.Errorf("%s with %d nodes has failed", w.name, size))
			}
		}
	}
	return results, errors.Join(failed...)
}

// say prints the current step.
func say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
