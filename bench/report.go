package main

import (
	"fmt"
	"io"
	"math"
	"strconv"
	"text/tabwriter"
)

// figure returns a number with three significant digits, and with commas between thousands.
func figure(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "-"
	}
	v = rounded(v, 3)
	text := strconv.FormatFloat(v, 'f', -1, 64)
	for i := len(text) - 3; i > 0 && v >= 1000; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// rounded returns a number with some significant digits.
func rounded(v float64, digits int) float64 {
	v, _ = strconv.ParseFloat(strconv.FormatFloat(v, 'e', digits-1, 64), 64) // it reads all that FormatFloat writes
	return v
}

// print writes the result as a table for the terminal. It has more columns than the page.
func (r *Result) print(out io.Writer, w workload) {
	t, first := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0), r.Series[0]
	if w.unit != "" {
		fmt.Fprintf(t, "%s, %d nodes\t%s\tfirst ÷ this\tCPU µs (sidecars + apps)\tfirst ÷ this\t", w.name, r.Nodes, w.unit)
		fmt.Fprintln(t, "busiest µs\tfirst ÷ this\tbytes sent\toperations\tlost\tMiB (peak)")
		for _, s := range r.Series {
			ratio, cpuRatio, busiestRatio, sent := "", "", "", "-"
			if to := first.to(s); s != first {
				ratio, cpuRatio = fmt.Sprintf("%s (%s-%s)", figure(to.median), figure(to.low), figure(to.high)), figure(first.cpu()/s.cpu())
				busiestRatio = figure(first.busiest() / s.busiest())
			}
			if s.Sent > 0 {
				sent = figure(s.Sent / float64(s.Operations))
			}
			fmt.Fprintf(t, "%s\t%s\t%s\t%s (%s + %s)\t%s\t", s.System, figure(s.median()), ratio,
				figure(s.cpu()), figure(s.each(s.SidecarCPU)), figure(s.each(s.AppCPU)), cpuRatio)
			fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%d\t%.0f (%.0f)\n",
				figure(s.busiest()), busiestRatio, sent, s.Operations, s.Lost, s.Memory, s.Peak)
		}
		t.Flush()
	}
	for _, s := range r.Series {
		for _, f := range s.factsOf(w) {
			fmt.Fprintf(t, "%s\t%s\t%s\n", s.System, f.Name, figure(f.Value))
		}
	}
	t.Flush()
	fmt.Fprintln(out)
}

// factsOf returns the facts, and the lost operations of a workload that has no row with them.
func (s *Series) factsOf(w workload) []Fact {
	if w.unit == "" && s.Operations > 0 {
		return append(s.facts(), Fact{"lost", float64(s.Lost)})
	}
	return s.facts()
}
