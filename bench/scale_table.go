package main

import (
	"fmt"
	"slices"
	"strings"
)

// A quantity is what the benchmark of sizes measures with each system and size.
type quantity struct {
	key, about string
	isPlotted  bool
}

var quantities = []quantity{
	{"connections", "connections of an idle node", true},
	{"connections_max", "connections of a frequent caller, or of the server", false},
	{"idle_cpu", "idle: millicores per node", true},
	{"idle_cpu_ratio", "the same ÷ Serf", false},
	{"idle_bytes", "idle: bytes/s per node", true},
	{"memory", "idle: private memory of a sidecar, agent or server, MiB", false},
	{"multicall", "multicall: ms", true},
	{"multicall_ratio", "the same ÷ NATS", false},
	{"multicall_bytes", "multicall: bytes per node", true},
	{"multicall_busiest", "multicall: µs of CPU time in the busiest process", false},
	{"multicall_busiest_ratio", "the same ÷ NATS", false},
	{"multicall_caller", "multicall: µs of CPU time in the caller's sidecar", false},
	{"tree_messages", "multicall on the tree: messages per node", false},
	{"tree_bytes", "multicall on the tree: bytes per node", false},
	{"tree_down_messages", "the same, one member down: messages", false},
	{"tree_down_bytes", "the same, one member down: bytes", false},
	{"steady_cpu", "10 multicalls per second: millicores per node", false},
	{"callers", "16 callers: multicalls per second", false},
	{"crash", "until all notice a killed node, s", true},
	{"hang", "until all notice a node that hangs, s", false},
	{"abcast", "abcast: ms", true},
	{"abcast_bytes", "abcast: bytes per node", true},
	{"lost", "no failure: incomplete calls and lost deliveries", false},
	{"half_abcast", "half killed: abcasts delivered, %", true},
	{"half_multicall", "half killed: survivors that reply, %", false},
	{"replace_cpu", "one node replaced: ms of CPU time on each other node", false},
	{"deploy_cpu", "deployment: seconds of CPU time on all nodes", false},
	{"played_idle", "idle: millicores", false},
	{"played_newcomer", "a new sidecar joins: its CPU time, ms", false},
	{"played_replace", "one pod replaced: ms of CPU time on each other sidecar", false},
	{"played_multicall", "multicall: ms of CPU time in the caller's sidecar", false},
	{"played_peak", "peak of private memory, MiB", false},
}

// counted are the quantities that do not depend on the speed of the machine. All others are noisy.
var counted = []string{
	"connections", "connections_max", "tree_messages", "tree_down_messages", "lost", "half_abcast", "half_multicall",
}

// scaleNames has the systems in the order of tables and plots.
var scaleNames = []string{starling.name, onTree.name, simulated, serf.name, nats.name, erlang.name}

// largeNames has the systems that are only in tables.
var largeNames = []string{withSeeds, withKubernetes, inProcess.name}

// About names the machine and the versions, and what else used the machine.
func (r *scaleRun) About() string {
	var versions []string
	var others []float64
	for _, row := range r.Rows {
		if row.System == simulated {
			continue
		}
		others = append(others, row.Others)
		if !slices.Contains(versions, row.Version) {
			versions = append(versions, row.Version)
		}
	}
	if others == nil {
		return "No real cluster was measured."
	}
	return fmt.Sprintf("Machine: %s. Versions: %s. Load average at the start: %s. "+
		"Between the clusters, other processes used %.0f %% of the CPU time (median), at most %.0f %%.",
		r.Machine, strings.Join(versions, ", "), r.Load, quantile(others, 0.5), slices.Max(others))
}

func (r *scaleRun) sizes() (sizes []int) {
	for _, row := range r.Rows {
		sizes = append(sizes, row.Nodes)
	}
	slices.Sort(sizes)
	return slices.Compact(sizes)
}

// having returns the rows of a system that have a quantity.
func (r *scaleRun) having(key, system string) []scaleRow {
	return slices.DeleteFunc(slices.Clone(r.Rows), func(row scaleRow) bool {
		_, has := row.Figures[key]
		return !has || row.System != system
	})
}

// Of returns one figure, or a dash if it was not measured. A noisy one has two digits.
func (r *scaleRun) Of(key, system string, size int) string {
	for _, row := range r.having(key, system) {
		switch {
		case row.Nodes != size:
		case slices.Contains(counted, key):
			return figure(row.Figures[key])
		default:
			return figure(rounded(row.Figures[key], 2))
		}
	}
	return "-"
}

// withRange is like Of, and adds the range of a figure that is a median.
func (r *scaleRun) withRange(key, system string, size int) string {
	cell := r.Of(key, system, size)
	if low := r.Of(key+"_min", system, size); low != "-" {
		cell += fmt.Sprintf(" (%s to %s)", low, r.Of(key+"_max", system, size))
	}
	return cell
}

// Only returns the part of the run with some systems.
func (r *scaleRun) Only(systems ...string) *scaleRun {
	isOther := func(row scaleRow) bool { return !slices.Contains(systems, row.System) }
	return &scaleRun{Setting: r.Setting, Rows: slices.DeleteFunc(slices.Clone(r.Rows), isOther)}
}

// Headline returns the cells of a quantity for Starling, Serf, NATS and Erlang with 100 nodes, and two ratios.
func (r *scaleRun) Headline(key string) string {
	of := func(s *system) string { return r.Of(key, s.name, 100) }
	to := func(s *system) string { return quotient(r.value(key, starling.name, 100), r.value(key, s.name, 100)) }
	return strings.Join([]string{of(starling), of(serf), to(serf), of(nats), of(erlang), to(nats)}, " | ")
}

// value returns one figure as it was measured, or 0.
func (r *scaleRun) value(key, system string, size int) float64 {
	for _, row := range r.having(key, system) {
		if row.Nodes == size {
			return row.Figures[key]
		}
	}
	return 0
}

// Cores returns the first words of the machine's description, such as "2 cores".
func (r *scaleRun) Cores() string {
	cores, _, _ := strings.Cut(r.Machine, ",")
	return cores
}

// Table returns all figures in Markdown, with a column for each size.
func (r *scaleRun) Table() string {
	var b strings.Builder
	b.WriteString("| measurement | system |")
	for _, size := range r.sizes() {
		fmt.Fprintf(&b, " %s nodes |", figure(float64(size)))
	}
	fmt.Fprintf(&b, "\n|---|---|%s\n", strings.Repeat("---|", len(r.sizes())))
	for _, q := range quantities {
		title := q.about
		for _, system := range slices.Concat(largeNames, scaleNames) {
			if len(r.having(q.key, system)) == 0 {
				continue
			}
			fmt.Fprintf(&b, "| %s | %s |", title, system)
			for _, size := range r.sizes() {
				fmt.Fprintf(&b, " %s |", r.withRange(q.key, system, size))
			}
			b.WriteString("\n")
			title = ""
		}
	}
	return b.String()
}
