package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// options select what is measured, and for how long.
type options struct {
	group     bool
	sizes     []int
	starling  []string // source trees
	systems   []string
	workloads []string
	rounds    int
	cell      time.Duration
	idle      time.Duration
	json      string
	from      string
	report    bool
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
	sizes := f.String("n", "", "numbers of nodes (default: 3,10,32 for calls and broadcasts, and 10,64 for the replicated state)")
	starling := f.String("starling", "..", "source `directories` of Starling; further ones are compared with the first, for example ..,/tmp/changed")
	systems := f.String("systems", strings.Join(programs, ","), "systems to compare with Starling")
	workloads := f.String("workloads", strings.Join(workloadNames, ","), "what to measure: the time of a call with 1 caller, "+
		"calls per second with 16 callers, broadcasts per second, the time of a call to HTTP endpoints; reads and writes of the replicated state")
	f.IntVar(&o.rounds, "rounds", 0, "number of rounds; in each one, every workload is measured once for each system (default: 30, and 10 for the replicated state)")
	f.DurationVar(&o.cell, "cell", 200*time.Millisecond, "duration of one measurement of one system")
	f.DurationVar(&o.idle, "idle", 20*time.Second, "how long to measure memory and CPU time without load, with the largest number of nodes; 0 skips it")
	f.StringVar(&o.json, "json", "", "write the results to this `file`")
	f.StringVar(&o.from, "from", "", "read the results from a `file` that -json wrote, instead of measuring")
	f.BoolVar(&o.report, "report", false, "write docs/benchmarks.md and its figures")
	f.BoolVar(&o.group, "group", false, "also measure a bucket of a state group that all nodes are in; with 64 nodes, the additional cluster can overload two cores")
	f.BoolVar(&o.keep, "keep", false, "keep the temporary directory with configurations and logs")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	for _, word := range list(*sizes) {
		n, err := strconv.Atoi(word)
		if err != nil || n < 2 || n > 200 {
			return o, fmt.Errorf("-n %s: want a comma-separated list of numbers from 2 to 200", *sizes)
		}
		o.sizes = append(o.sizes, n)
	}
	o.starling, o.systems, o.workloads = list(*starling), list(*systems), list(*workloads)
	for _, word := range o.systems {
		if !slices.Contains(programs, word) {
			return o, fmt.Errorf("-systems %s: want some of %s", *systems, strings.Join(programs, ","))
		}
	}
	for _, word := range o.workloads {
		if !slices.Contains(workloadNames, word) {
			return o, fmt.Errorf("-workloads %s: want some of %s", *workloads, strings.Join(workloadNames, ","))
		}
	}
	if len(o.starling) == 0 || o.rounds < 0 || o.cell <= 0 || f.NArg() > 0 {
		return o, errors.New("want at least one source directory, a positive duration and no other arguments")
	}
	return o, nil
}

func list(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

func run(ctx context.Context, args []string) error {
	o, err := parse(args)
	if err != nil {
		return err
	}
	r, err := results(ctx, o)
	if err != nil {
		return err
	}
	r.print(os.Stdout)
	if o.json != "" {
		err = r.write(o.json)
	}
	if o.report {
		err = errors.Join(err, r.document("../docs"))
	}
	return err
}

// results measures, or reads the results of an earlier run.
func results(ctx context.Context, o options) (Report, error) {
	if o.from != "" {
		return readReport(o.from)
	}
	l, err := newLab()
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, l.killAll) // this also ends pending orders
	r, err := measureAll(ctx, o, l)
	stop()
	return r, errors.Join(ctx.Err(), err, l.close(o.keep))
}

func measureAll(ctx context.Context, o options, l *lab) (Report, error) {
	say("building the programs")
	var builds []*build
	for i, dir := range o.starling {
		b, err := newBuild(l, i, dir)
		if err != nil {
			return nil, err
		}
		builds = append(builds, b)
	}
	report := Report{}
	for _, s := range suites() {
		if o := o.of(s); len(o.workloads) > 0 {
			systems, err := prepare(o, s, builds, l)
			if err != nil {
				return nil, err
			}
			if report[s.name], err = measure(ctx, o, systems, l); err != nil {
				return nil, err
			}
		}
	}
	return report, nil
}

// prepare builds the programs of the other systems, and returns the systems that this machine can run.
func prepare(o options, s suite, builds []*build, l *lab) ([]*system, error) {
	var all []*system
	for i, b := range builds {
		name := "Starling"
		if len(builds) > 1 {
			name = o.starling[i]
		}
		all = append(all, &system{name: name, start: b.starling(s.name)})
	}
	if o.group && s.name == "state" {
		all = append(all, &system{name: "state group", start: builds[0].starling("group")})
	}
	if s.name == forwarded {
		all = append(all, builds[0].besideForwarded()...)
	}
	for _, other := range s.systems {
		if !slices.Contains(o.systems, other.program) {
			continue
		}
		if other.program == "erlang" {
			if _, err := exec.LookPath("erl"); err != nil {
				say("SKIPPED: Erlang, because the program erl is not installed. Install it with: apt-get install erlang-base")
				continue
			}
		} else if err := compile(filepath.Join("apps", other.program), "-o", l.file(other.program), "."); err != nil {
			return nil, err
		}
		all = append(all, &other)
	}
	return all, nil
}

// say prints the current step.
func say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
