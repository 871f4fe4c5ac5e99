package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// A breadthRun has the results of the benchmark of features. Its exported methods are for the templates.
type breadthRun struct {
	Setting
	Versions []string    `json:"versions"`
	Rounds   int         `json:"rounds"`
	Rows     breadthRows `json:"rows"`
}

// About names the machine, the versions and the number of rounds.
func (r *breadthRun) About() string {
	return fmt.Sprintf("Machine: %s. Versions: %s. Rounds: %d. Load average at the start: %s.",
		r.Machine, strings.Join(r.Versions, ", "), r.Rounds, r.Load)
}

// A breadthRow has the medians of the rounds. A ratio is 0 if there is nothing to compare with.
type breadthRow struct {
	Feature   string `json:"feature"`
	Value     string `json:"value"`
	Interface string `json:"interface"`
	Count     int    `json:"count,omitempty"`
	Counted   string `json:"counted,omitempty"`
	Failed    bool   `json:"failed,omitempty"`

	// The CPU time of one operation.
	Caller   float64 `json:"caller_us"`
	Sidecars float64 `json:"sidecars_us"`
	Handlers float64 `json:"handlers_us"`
	Total    float64 `json:"total_us"`

	Peer    string    `json:"peer,omitempty"`
	ToPeer  float64   `json:"to_peer,omitempty"`
	ToFewer float64   `json:"to_fewer,omitempty"` // to the row with a tenth of the count
	ToTrees []float64 `json:"-"`                  // to the other source trees
}

// name returns the text that -rows selects from.
func (r breadthRow) name() string { return r.Feature + " " + r.Value + " " + r.Interface }

// A comparison has the series of a row, and those that it is compared with. The fields peer and fewer can be nil.
type comparison struct {
	ours, peer, fewer *Series
	trees             []*Series
}

// with returns the row with its figures.
func (r breadthRow) with(c comparison) breadthRow {
	const digits = 3
	ratio := func(other *Series) float64 {
		if other == nil {
			return 0
		}
		return rounded(c.ours.to(other).median, digits)
	}
	parts := c.ours.facts()
	r.Caller = rounded(parts[callerFact].Value, digits)
	r.Sidecars = rounded(parts[sidecarsFact].Value, digits)
	r.Handlers = rounded(parts[handlersFact].Value, digits)
	r.Total = rounded(c.ours.median(), digits)
	r.ToPeer = ratio(c.peer)
	r.ToFewer = ratio(c.fewer)
	for _, tree := range c.trees {
		r.ToTrees = append(r.ToTrees, ratio(tree))
	}
	return r
}

// items returns the count with its unit, or nothing.
func (r breadthRow) items() string {
	if r.Count == 0 {
		return ""
	}
	return figure(float64(r.Count)) + " " + r.Counted
}

func timesOf(ratio float64, base string) string {
	if ratio == 0 {
		return "-"
	}
	return strings.TrimSpace(figure(ratio) + " × " + base)
}

type breadthRows []breadthRow

// writeTable writes a table for the terminal.
func (rows breadthRows) writeTable(out io.Writer, otherTrees []string) {
	if len(rows) == 0 {
		return
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(t, "row\tcount\tcaller\tsidecars\thandlers\ttotal µs\tto the peer\tto a tenth")
	for _, tree := range otherTrees {
		fmt.Fprintf(t, "\tto %s", tree)
	}
	for _, r := range rows {
		if r.Failed {
			fmt.Fprintf(t, "\n%s\tfailed", r.name())
			continue
		}
		cells := []string{
			r.name(), cmp.Or(r.items(), "-"),
			figure(r.Caller), figure(r.Sidecars), figure(r.Handlers), figure(r.Total),
			timesOf(r.ToPeer, r.Peer), timesOf(r.ToFewer, ""),
		}
		for _, ratio := range r.ToTrees {
			cells = append(cells, timesOf(ratio, ""))
		}
		fmt.Fprint(t, "\n", strings.Join(cells, "\t"))
	}
	fmt.Fprint(t, "\n\n")
	t.Flush()
}

// worst returns the row with the highest ratio of each group, the highest first.
func (rows breadthRows) worst(ratio func(breadthRow) float64, group func(breadthRow) string) (worst breadthRows) {
	sorted := slices.Clone(rows)
	slices.SortStableFunc(sorted, func(a, b breadthRow) int { return cmp.Compare(ratio(b), ratio(a)) })
	isShown := map[string]bool{}
	for _, r := range sorted {
		if ratio(r) > 0 && !isShown[group(r)] {
			isShown[group(r)] = true
			worst = append(worst, r)
		}
	}
	return worst
}

// WorstToPeer returns a table row for each interface. Otherwise the command, which starts a process for each operation,
// would fill the table.
func (rows breadthRows) WorstToPeer() string {
	toPeer := func(r breadthRow) float64 { return r.ToPeer }
	var b strings.Builder
	for _, r := range rows.worst(toPeer, func(r breadthRow) string { return r.Interface }) {
		operation := r.Feature + ", " + r.Value
		if r.Count > 0 {
			operation += ", " + r.items()
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", r.Interface, operation, figure(r.Total), timesOf(r.ToPeer, r.Peer))
	}
	return b.String()
}

// WorstGrowth returns a table row for each of the features whose cost grows most with their count.
func (rows breadthRows) WorstGrowth() string {
	const shown = 5
	toFewer := func(r breadthRow) float64 { return r.ToFewer }
	worst := rows.worst(toFewer, func(r breadthRow) string { return r.Feature })
	var b strings.Builder
	for _, r := range worst[:min(shown, len(worst))] {
		fmt.Fprintf(&b, "| %s | %s, %s, %s | %s | %s |\n",
			r.Interface, r.Feature, r.Value, r.items(), figure(r.Total), timesOf(r.ToFewer, ""))
	}
	return b.String()
}

// Failures names the rows that have failed.
func (rows breadthRows) Failures() string {
	var failed []string
	for _, r := range rows {
		if r.Failed {
			failed = append(failed, r.name())
		}
	}
	return strings.Join(failed, ", ")
}
