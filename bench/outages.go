package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/bench/outages"
)

// outageOptions select what the benchmark of outages measures.
type outageOptions struct {
	systems    []outages.System
	operations []outages.Operation
	hasWorkers bool // see workerCaches
	seeds      []int
	sidecar    string // empty: that of this source tree
	settle     time.Duration
	parallel   int
	report     bool
	keep       bool
}

// An outageRun has the results of the benchmark of outages. Its exported methods are for the templates.
type outageRun struct {
	Setting
	Versions string       `json:"versions"`
	Seeds    []int        `json:"seeds"`
	Busy     float64      `json:"busy_percent"` // of the machine's CPU time during the run
	Delay    float64      `json:"delay_ms"`     // 99 % of the purges were sent at most this late
	Rows     outages.Rows `json:"rows"`

	Workers outages.WorkerRows `json:"workers,omitempty"`
}

// About names the machine, the versions and the seeds, and how busy the machine was.
func (r *outageRun) About() string {
	return fmt.Sprintf("Machine: %s. Versions: %s. Seeds: %s. Load average at the start: %s. "+
		"During the run, %.0f %% of the CPU time was in use, and 99 %% of the purges were sent at most %.0f ms late.",
		r.Machine, r.Versions, strings.Trim(fmt.Sprint(r.Seeds), "[]"), r.Load, r.Busy, r.Delay)
}

// workerCaches stands for all operations of the shop whose workers have the caches. It always runs both of its systems.
var workerCaches = outages.Operation{Name: "workers"}

func parseOutages(args []string) (o outageOptions, err error) {
	f := flag.NewFlagSet("bench outages", flag.ContinueOnError)
	systemName := func(s outages.System) string { return s.Name }
	operationName := func(o outages.Operation) string { return o.Name }
	all := slices.Concat(outages.Operations, outages.Imports, []outages.Operation{workerCaches})
	systems := f.String("systems", names(outages.Systems, systemName), "systems to measure")
	operations := f.String("operations", names(all, operationName), "what happens to each shop")
	seeds := f.String("seeds", "1,2,3", "each seed chooses victims and times of purges, equally for all systems")
	f.StringVar(&o.sidecar, "starling", "", "the `binary` of Starling (default: built from this source tree)")
	f.DurationVar(&o.settle, "settle", outages.Settle, "time after each operation; with less, late purges seem lost")
	f.IntVar(&o.parallel, "parallel", 15, "shops that run at once; there is one for each system and seed")
	f.BoolVar(&o.report, "report", false, "after a whole run, write the benchmark pages")
	f.BoolVar(&o.keep, "keep", false, "keep the temporary directory with configurations and logs")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.systems, err = pick(outages.Systems, systemName, *systems)
	if err != nil {
		return o, fmt.Errorf("-systems: %w", err)
	}
	o.operations, err = pick(all, operationName, *operations)
	if err != nil {
		return o, fmt.Errorf("-operations: %w", err)
	}
	for _, word := range list(*seeds) {
		seed, err := strconv.Atoi(word)
		if err != nil || slices.Contains(o.seeds, seed) {
			return o, fmt.Errorf("-seeds %s: want a comma-separated list of different numbers", *seeds)
		}
		o.seeds = append(o.seeds, seed)
	}
	if len(o.seeds) == 0 || o.parallel < 1 || o.settle < 0 || f.NArg() > 0 {
		return o, errors.New("want a seed, a positive -parallel, no negative -settle and no other arguments")
	}
	whole := len(o.systems) == len(outages.Systems) && len(o.operations) == len(all)
	if o.report && (!whole || len(o.seeds) < 3 || o.settle != outages.Settle) {
		return o, errors.New("-report publishes a whole run with at least three seeds; " +
			"remove -systems, -operations, -seeds and -settle")
	}
	if last := len(o.operations) - 1; o.operations[last].Name == workerCaches.Name {
		o.operations = o.operations[:last]
		o.hasWorkers = true
	}
	return o, nil
}

func names[T any](all []T, name func(T) string) string {
	var words []string
	for _, item := range all {
		words = append(words, name(item))
	}
	return strings.Join(words, ",")
}

// pick returns the items that a comma-separated list names, in their own order.
func pick[T any](all []T, name func(T) string, text string) ([]T, error) {
	words := list(text)
	picked := slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !slices.Contains(words, name(item)) })
	if len(picked) == 0 || len(picked) != len(words) {
		return nil, fmt.Errorf("want some of %s, each at most once", names(all, name))
	}
	return picked, nil
}

// delayMax is the delay of purges, in milliseconds, from which on a run counts as disturbed.
const delayMax = 25

// runOutages runs the benchmark of outages. If a shop fails, it prints the other results, and publishes nothing.
func runOutages(ctx context.Context, args []string) error {
	o, err := parseOutages(args)
	if err != nil {
		return err
	}
	run := &outageRun{Setting: settingAtStart(ctx, o.report), Seeds: o.seeds}
	say("%s; load average %s", run.Machine, run.Load)
	files, versions, err := buildOutages(ctx, o.sidecar)
	if err != nil {
		return err
	}
	run.Versions = versions
	dir, err := os.MkdirTemp("/tmp", "starling-outages-") // its path is short enough for sockets
	if err != nil {
		return err
	}
	began := time.Now()
	err = run.measure(ctx, o, files, dir)
	run.Rows.Print(os.Stdout)
	fmt.Printf("%s\n%s\n", run.Rows.ByOperation(), run.Rows.Totals("all operations"))
	fmt.Printf("%s\n%s\n%s\n", run.Rows.OfImports(), run.Workers.Table(), run.About())
	say("the run has taken %v", time.Since(began).Round(time.Second))
	if run.Delay > delayMax {
		say("WARNING: the machine was too busy, which has disturbed the figures; stop other work, or lower -parallel")
	}
	if o.report && err == nil {
		err = publishOutages(root, run)
	}
	if o.keep {
		say("kept: %s", dir)
		return err
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// stagger lies between the starts of two shops. Otherwise all of them would restart their processes at the same moment.
const stagger = 2 * time.Second

// measure runs a shop for each system and seed, and then one for the imports of each system. These keep the machine
// busy on purpose, so they do not count for Busy and Delay.
func (r *outageRun) measure(ctx context.Context, o outageOptions, files outages.Files, dir string) error {
	usual := slices.DeleteFunc(slices.Clone(o.operations), outages.Operation.IsImport)
	imports := o.operations[len(usual):]
	use := watchMachineUse()
	delays, err := r.runShops(ctx, o.trials(files, usual, o.seeds), o.parallel, filepath.Join(dir, "usual"))
	if len(delays) > 0 {
		r.Busy = use()
		r.Delay = quantile(delays, 0.99)
	}
	_, err2 := r.runShops(ctx, o.trials(files, imports, o.seeds[:1]), o.parallel, filepath.Join(dir, "imports"))
	if o.hasWorkers {
		err2 = errors.Join(err2, r.runWorkers(ctx, files, dir))
	}
	return errors.Join(err, err2, ctx.Err())
}

// runWorkers runs the shops whose workers have the caches, all at once.
func (r *outageRun) runWorkers(ctx context.Context, files outages.Files, dir string) (failed error) {
	var mu sync.Mutex // guards r.Workers and failed
	var wg sync.WaitGroup
	for _, seed := range r.Seeds {
		for _, system := range outages.WorkerSystems {
			wg.Go(func() {
				name := fmt.Sprintf("workers-%s-%d", system.Name, seed)
				rows, err := outages.Trial{Files: files, System: system, Seed: seed}.RunWorkers(ctx, filepath.Join(dir, name))
				mu.Lock()
				defer mu.Unlock()
				r.Workers = append(r.Workers, rows...)
				if err != nil {
					failed = errors.Join(failed, fmt.Errorf("the shop %s: %w", name, err))
				}
			})
			time.Sleep(stagger)
		}
	}
	wg.Wait()
	return failed
}

// runShops returns how many milliseconds each purge was late. Shops mostly wait, so several run at once.
func (r *outageRun) runShops(ctx context.Context, trials []outages.Trial, parallel int, dir string) ([]float64, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards r.Rows, delays and failed
	var delays []float64
	var failed error
	report := func(row outages.Row) {
		mu.Lock()
		defer mu.Unlock()
		r.Rows = append(r.Rows, row)
		say("%s, %s, seed %d: %.0f stale page-seconds", row.Operation, row.System, row.Seed, row.StaleSeconds)
	}
	running := make(chan struct{}, parallel)
	var wg sync.WaitGroup
	for _, t := range trials {
		running <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			defer func() { <-running }()
			name := fmt.Sprintf("%s-%d", t.System.Name, t.Seed)
			late, err := t.Run(ctx, filepath.Join(dir, name), report)
			mu.Lock()
			defer mu.Unlock()
			for _, d := range late {
				delays = append(delays, 1000*d.Seconds())
			}
			if err != nil {
				say("FAILED: %s: %v", name, err)
				failed = errors.Join(failed, fmt.Errorf("the shop %s has failed, so the sums lack rows", name))
			}
		})
		time.Sleep(stagger)
	}
	wg.Wait()
	return delays, failed
}

func (o outageOptions) trials(files outages.Files, operations []outages.Operation, seeds []int) []outages.Trial {
	if len(operations) == 0 {
		return nil
	}
	var trials []outages.Trial
	var turn sync.Mutex
	for _, seed := range seeds {
		for _, system := range o.systems {
			t := outages.Trial{Files: files, System: system, Seed: seed, Operations: operations, Settle: o.settle, Turn: &turn}
			trials = append(trials, t)
		}
	}
	return trials
}
