package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// scaleSystems are the systems of the benchmark of sizes.
var scaleSystems = []*system{starling, onTree, serf, nats, erlang}

// flagName returns the name of a system in the option -systems.
func flagName(s *system) string {
	if s == onTree {
		return "tree"
	}
	return s.program
}

// simulated is the name of Starling in the simulator.
const simulated = "Starling, simulated"

// scaleOptions select what the benchmark of sizes measures.
type scaleOptions struct {
	systems   []*system
	sizes     []int
	simulated []int
	played    []int
	embedded  []int
	tree      string
	other     string // a source tree to compare with; empty: none
	onlyLarge bool
	onlyPaths bool
	report    bool
	keep      bool
}

// A scaleRun has the results of the benchmark of sizes. Its exported methods are for the templates.
type scaleRun struct {
	Setting
	Rows []scaleRow `json:"rows"`

	failed error
}

// A scaleRow has the results of one system with one number of nodes.
type scaleRow struct {
	System  string             `json:"system"`
	Version string             `json:"version,omitempty"`
	Nodes   int                `json:"nodes"`
	Others  float64            `json:"others_percent"` // of the machine's CPU time, before the cluster started
	Figures map[string]float64 `json:"figures"`        // by the key of a quantity; missing: not measured
}

func parseScale(args []string) (o scaleOptions, err error) {
	f := flag.NewFlagSet("bench scale", flag.ContinueOnError)
	systems := f.String("systems", names(scaleSystems, flagName),
		"systems to measure; tree (Starling with tuning.direct_max: 0) and erlang run only with the largest -n")
	sizes := f.String("n", "10,100", "numbers of real nodes")
	simulatedSizes := f.String("simulated", "100,1000", "numbers of simulated nodes; empty: no simulation")
	played := f.String("played", "1000,2000", "numbers of fake members around a few real sidecars; empty: none")
	embeddedSizes := f.String("embedded", "10,100", "numbers of embedded nodes, which are compared with NATS; empty: none")
	f.BoolVar(&o.onlyLarge, "large", false,
		"measure only -played and -embedded (8 minutes); -report keeps the other figures")
	f.BoolVar(&o.onlyPaths, "paths", false,
		"compare only direct calls with the tree, on a slow network (3 minutes); -report keeps the other figures")
	f.StringVar(&o.tree, "starling", root, "the source `directory` of the real sidecars")
	f.StringVar(&o.other, "compare", "",
		"compare only the idle use and a deployment with the source `directory`, at the largest -n (30 minutes)")
	f.BoolVar(&o.report, "report", false, "after a whole run, write the benchmark pages and the README's table")
	f.BoolVar(&o.keep, "keep", false, "keep the temporary directories with configurations and logs")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.systems, err = pick(scaleSystems, flagName, *systems)
	if err != nil {
		return o, fmt.Errorf("-systems: %w", err)
	}
	for _, option := range []struct {
		name, text string
		most       int
		sizes      *[]int
	}{
		{"n", *sizes, 250, &o.sizes},
		{"simulated", *simulatedSizes, 5000, &o.simulated},
		{"played", *played, 5000, &o.played},
		{"embedded", *embeddedSizes, 250, &o.embedded},
	} {
		*option.sizes, err = parseSizes(option.text, option.most)
		if err != nil {
			return o, fmt.Errorf("-%s: %w", option.name, err)
		}
	}
	if f.NArg() > 0 || len(o.sizes)+len(o.simulated) == 0 {
		return o, errors.New("want a number of nodes in -n or -simulated, and no other arguments")
	}
	if o.onlyLarge {
		o.sizes = nil
		o.simulated = nil
	}
	if o.other != "" && len(o.sizes) == 0 {
		return o, errors.New("-compare needs a number of nodes in -n, and does not work with -large")
	}
	f.Visit(func(set *flag.Flag) {
		if o.report && !slices.Contains([]string{"report", "keep", "large", "paths"}, set.Name) {
			err = fmt.Errorf("-report publishes a whole run of this source tree; remove -%s", set.Name)
		}
	})
	return o, err
}

func parseSizes(text string, most int) (sizes []int, err error) {
	const least = 4 + repeats // some must survive all failures
	for _, word := range list(text) {
		n, err := strconv.Atoi(word)
		if err != nil || n < least || n > most {
			return nil, fmt.Errorf("want a comma-separated list of numbers from %d to %d, not %s", least, most, text)
		}
		sizes = append(sizes, n)
	}
	slices.Sort(sizes)
	return slices.Compact(sizes), nil
}

// A scalePart is stored in its own file, so that it can be measured and published alone.
type scalePart struct {
	file    string
	measure func(*scaleRun, context.Context, *builder, scaleOptions)
}

func (o scaleOptions) parts() (parts []scalePart) {
	isWhole := !o.onlyLarge && !o.onlyPaths
	if isWhole {
		parts = append(parts, scalePart{scaleFile, (*scaleRun).measureSizes})
	}
	if isWhole || o.onlyLarge {
		parts = append(parts, scalePart{largeFile, (*scaleRun).measureLarge})
	}
	if (isWhole && slices.Contains(o.systems, onTree)) || o.onlyPaths {
		parts = append(parts, scalePart{pathsFile, (*scaleRun).measurePaths})
	}
	return parts
}

// runScale runs the benchmark of sizes. If a cluster fails, it prints the other results, and does not publish that
// part.
func runScale(ctx context.Context, args []string) error {
	o, err := parseScale(args)
	if err != nil {
		return err
	}
	if o.other != "" {
		return compareTrees(ctx, o)
	}
	b, err := newBuilder([]string{o.tree})
	if err != nil {
		return err
	}
	began := time.Now()
	// The load is read once, because a later reading would show the clusters of the previous part.
	setting := settingAtStart(ctx, o.report)
	for _, part := range o.parts() {
		run := &scaleRun{Setting: setting}
		part.measure(run, ctx, b, o)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if len(run.Rows) > 0 {
			fmt.Printf("%s\n%s\n", run.Table(), run.About())
		}
		if o.report && run.failed == nil && len(run.Rows) > 0 {
			run.failed = publishRows(root, part.file, run, "system")
		}
		err = errors.Join(err, run.failed)
	}
	say("the run has taken %v", time.Since(began).Round(time.Second))
	return err
}

func (r *scaleRun) add(row scaleRow, err error) {
	if err != nil {
		say("FAILED: %v", err)
		r.failed = errors.Join(r.failed, fmt.Errorf("%s with %d nodes has failed", row.System, row.Nodes))
		return
	}
	say("%s with %d nodes is measured", row.System, row.Nodes)
	r.Rows = append(r.Rows, row)
}

// measureSizes runs one cluster at a time, because a hundred idle nodes would disturb the others.
func (r *scaleRun) measureSizes(ctx context.Context, b *builder, o scaleOptions) {
	for _, size := range o.sizes {
		for _, s := range o.systems {
			isSkipped := (s == onTree || s == erlang) && size != slices.Max(o.sizes) // this keeps the run short
			if !isSkipped && ctx.Err() == nil {
				r.add(measureSize(ctx, b, s, size, o))
			}
		}
	}
	for _, size := range o.simulated {
		r.add(simulate(ctx, b, size))
	}
	r.addRatio("idle_cpu", serf)
	r.addRatio("multicall_busiest", nats)
}

// measureLarge measures sidecars among fake members, and compares embedded nodes with NATS.
func (r *scaleRun) measureLarge(ctx context.Context, b *builder, o scaleOptions) {
	for _, size := range o.played {
		rows, err := measurePlayed(ctx, b, size, o)
		if err != nil {
			r.add(scaleRow{System: "a cluster of fake members", Nodes: size}, err)
			continue
		}
		for _, row := range rows {
			r.add(row, nil)
		}
	}
	for _, size := range o.embedded {
		r.add(measureMulticall(ctx, b, inProcess, size, o))
		r.add(measureMulticall(ctx, b, nats, size, o))
	}
	r.addRatio("multicall", nats)
}

// addRatio divides a figure of Starling by that of another system with as many nodes, if the run has both.
func (r *scaleRun) addRatio(key string, to *system) {
	rows := slices.Concat(r.having(key, starling.name), r.having(key, onTree.name), r.having(key, inProcess.name))
	for _, ours := range rows {
		for _, other := range r.having(key, to.name) {
			if other.Nodes == ours.Nodes && other.Figures[key] > 0 {
				ours.Figures[key+"_ratio"] = ours.Figures[key] / other.Figures[key]
			}
		}
	}
}

// simulate takes the same steps in the simulator. That is internal to package overlay, so a test there runs it.
func simulate(ctx context.Context, b *builder, size int) (scaleRow, error) {
	const name = "simulated.json"
	row := scaleRow{System: simulated, Nodes: size}
	_, err := b.run(ctx, b.own, "go", "test", "./overlay/internal/sim/figures", "-count=1", "-timeout=0",
		"-run=TestWhatAClusterOfOneSizeCosts", "-args", "-nodes", strconv.Itoa(size), "-costs", filepath.Join(b.dir, name))
	if err != nil {
		return row, err
	}
	err = readJSON(b.dir, name, &row.Figures)
	return row, err
}
