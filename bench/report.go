package main

import (
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"text/tabwriter"
)

// figure returns a number with three significant digits, and with commas between thousands.
func figure(v float64) string {
	if v < 1000 {
		return strconv.FormatFloat(v, 'g', 3, 64)
	}
	unit := math.Pow(10, math.Floor(math.Log10(v))-2)
	text := strconv.FormatFloat(math.Round(v/unit)*unit, 'f', 0, 64)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func (s spread) quartiles() string { return figure(s.Low) + "-" + figure(s.High) }

// comparison returns the table of one workload. Ratios are relative to the first system.
func (r *Results) comparison(workload string) [][]string {
	const cpu = "CPU of sidecar and app, µs"
	relative := "relative to " + r.Systems[0]
	head := map[string][]string{
		latency:   {"nodes", "system", "p50, ms", "quartiles", relative, "quartiles", cpu, "calls", "incomplete"},
		rate:      {"nodes", "system", "calls/s", "quartiles", relative, "quartiles", cpu, "calls", "incomplete"},
		broadcast: {"nodes", "system", "messages/s", "quartiles", relative, "quartiles", cpu, "deliveries", "lost"},
	}
	head[forwarded] = head[latency]
	rows := [][]string{head[workload]}
	for _, s := range r.ordered(workload) {
		v, ratio := s.spread(), s.to(r.find(s.Nodes, workload, r.Systems[0]))
		spreadOfRatio := ratio.quartiles()
		if s.System == r.Systems[0] {
			spreadOfRatio = "-"
		}
		rows = append(rows, []string{
			fmt.Sprint(s.Nodes), s.System, figure(v.Median), v.quartiles(), figure(ratio.Median), spreadOfRatio,
			s.cpuShares(), figure(float64(s.Asked)), fmt.Sprint(s.Lost),
		})
	}
	return rows
}

// cpuShares returns the CPU times per node and call. Systems without sidecars have only one.
func (s *Series) cpuShares() string {
	if s.SidecarCPU == 0 {
		return fmt.Sprintf("%.1f", s.AppCPU)
	}
	return fmt.Sprintf("%.1f + %.1f", s.SidecarCPU, s.AppCPU)
}

func (r *Results) idleTable() [][]string {
	rows := [][]string{{"system", "sidecar or server, MB", "application, MB", "CPU of both, % of a core"}}
	for _, i := range r.Idle {
		sidecar := "-"
		if i.Sidecar > 0 {
			sidecar = fmt.Sprintf("%.0f", i.Sidecar)
		}
		rows = append(rows, []string{i.System, sidecar, fmt.Sprintf("%.0f", i.App), fmt.Sprintf("%.2f", i.CPU)})
	}
	return rows
}

// about describes the run and the machine.
func (r *Results) about() string {
	busy := ""
	if load, err := strconv.ParseFloat(r.LoadBefore, 64); err == nil && load > 1 {
		busy = ", so other programs used the machine at the same time"
	}
	return fmt.Sprintf("%s; %s. %s. %d rounds. Load average %s before and %s after the run%s.",
		r.Date, r.Machine, strings.Join(r.Versions, ", "), r.Rounds, r.LoadBefore, r.LoadAfter, busy)
}

// entries returns the table of the suite for the replicated state.
func (r *Results) entries() [][]string {
	rows := [][]string{{"nodes", "system", "read, µs", "write, µs", "all nodes: p50, ms", "quartiles", "p99, ms", "relative to " + r.Systems[0],
		"entries", "lost", "bytes sent", "memory, bytes"}}
	for _, c := range r.Costs {
		microseconds := func(workload string) string {
			return figure(1000 * r.find(c.Nodes, workload, c.System).spread().Median)
		}
		s := r.find(c.Nodes, everywhere, c.System)
		rows = append(rows, []string{
			fmt.Sprint(c.Nodes), c.System, microseconds(read), microseconds(write),
			figure(s.spread().Median), s.spread().quartiles(), figure(s.P99), figure(s.to(r.find(c.Nodes, everywhere, r.Systems[0])).Median),
			fmt.Sprint(s.Asked), fmt.Sprint(s.Lost), figure(c.Traffic), figure(c.Memory),
		})
	}
	return rows
}

// print writes all tables for a terminal.
func (r Report) print(w io.Writer) {
	for _, s := range suites() {
		if r[s.name] != nil {
			r[s.name].print(w)
		}
	}
}

func (r *Results) print(w io.Writer) {
	fmt.Fprintln(w, r.about())
	for _, workload := range []string{latency, rate, broadcast, forwarded} {
		table(w, descriptions[workload], r.comparison(workload))
	}
	table(w, "one idle node", r.idleTable())
	table(w, "replicated state", r.entries())
	table(w, "goals", r.verdicts())
}

// table writes a table, unless it has only the header.
func table(w io.Writer, title string, rows [][]string) {
	if len(rows) < 2 {
		return
	}
	fmt.Fprintf(w, "\n%s\n", title)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	_ = t.Flush() // the terminal
}
