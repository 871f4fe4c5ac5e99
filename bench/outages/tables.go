package outages

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Row has the result of one operation with one system and seed.
type Row struct {
	Operation string `json:"operation"`
	System    string `json:"system"`
	Seed      int    `json:"seed"`
	Figures
	OtherFlushes   int     `json:"other_flushes,omitempty"`   // the part of Flushes that is not of the chosen cache
	ImportSeconds  float64 `json:"import_seconds,omitempty"`  // until the last response, while a cache hangs
	HealthySeconds float64 `json:"healthy_seconds,omitempty"` // the same with healthy caches

	Began time.Time `json:"-"`
	Notes []string  `json:"-"` // the faults, each flush of a warm cache, and each page that stays stale
}

// Rows has the results of a run.
type Rows []Row

// sum returns the figures of a system in one operation, or in all except the imports if the name is empty.
func (rows Rows) sum(system, operation string) (sum Figures) {
	for _, r := range rows {
		isInTotal := operation == "" && !Operation{Name: r.Operation}.IsImport()
		if r.System == system && (isInTotal || r.Operation == operation) {
			sum.add(r.Figures)
		}
	}
	return sum
}

// Total returns the sums of a system, without the imports.
func (rows Rows) Total(system string) Figures { return rows.sum(system, "") }

// StaleTimes returns a table in Markdown that describes each operation, with the stale page-seconds of each system.
func (rows Rows) StaleTimes() string {
	var b strings.Builder
	b.WriteString("| operation | what happens |")
	for _, s := range Systems {
		fmt.Fprintf(&b, " %s |", s.About)
	}
	fmt.Fprintf(&b, "\n|---|---|%s\n", strings.Repeat("---|", len(Systems)))
	for _, o := range Operations {
		fmt.Fprintf(&b, "| `%s` | %s |", o.Name, o.About)
		for _, s := range Systems {
			cell := "-"
			if f := rows.sum(s.Name, o.Name); f.Purges > 0 {
				cell = commas(int(math.Round(f.StaleSeconds)))
			}
			fmt.Fprintf(&b, " %s |", cell)
		}
		b.WriteString("\n")
	}
	return b.String()
}

// Totals returns a table in Markdown, with the sums of each system. The title is its first cell.
func (rows Rows) Totals(title string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| %s | %s |\n|---|---|---|---|---|---|\n", title, headings)
	for _, s := range Systems {
		if f := rows.sum(s.Name, ""); f.Purges > 0 {
			fmt.Fprintf(&b, "| %s | %s |\n", s.About, f.cells())
		}
	}
	return b.String()
}

// ByOperation returns a table in Markdown, with the sums of each system in each operation.
func (rows Rows) ByOperation() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| operation | system | %s |\n|---|---|---|---|---|---|---|\n", headings)
	for _, o := range Operations {
		title := "`" + o.Name + "`"
		for _, s := range Systems {
			if f := rows.sum(s.Name, o.Name); f.Purges > 0 {
				fmt.Fprintf(&b, "| %s | %s | %s |\n", title, s.About, f.cells())
				title = ""
			}
		}
	}
	return b.String()
}

// OfImports returns a table in Markdown with the rows of the imports, or nothing if there are none.
func (rows Rows) OfImports() string {
	var b strings.Builder
	for _, r := range slices.SortedFunc(slices.Values(rows), compare) {
		if !(Operation{Name: r.Operation}).IsImport() {
			continue
		}
		seconds := fmt.Sprintf("%.1f", r.ImportSeconds)
		if r.HealthySeconds > 0 {
			seconds += fmt.Sprintf(" (%.1f)", r.HealthySeconds)
		}
		system := Systems[slices.IndexFunc(Systems, func(s System) bool { return s.Name == r.System })]
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s | %s |\n", r.Operation, system.About, seconds,
			commas(int(math.Round(r.StaleSeconds))), withPart(r.AtEnd, r.Unanswered), withPart(r.Flushes, r.OtherFlushes))
	}
	if b.Len() == 0 {
		return ""
	}
	return "| operation | system | seconds (with healthy caches) | stale page-seconds | " +
		"pages stale at the end (sender got no response) | flushes of warm caches (healthy ones) |\n" +
		"|---|---|---|---|---|---|\n" + b.String()
}

const headings = "stale page-seconds | pages stale at the end (sender got no response) | flushes of warm caches | " +
	"acknowledged early (by over 1 s) | failed purges"

func (f Figures) cells() string {
	return strings.Join([]string{
		commas(int(math.Round(f.StaleSeconds))), withPart(f.AtEnd, f.Unanswered), commas(f.Flushes),
		withPart(f.Untrue, f.StillUntrue), commas(f.Failed) + " of " + commas(f.Purges),
	}, " | ")
}

func withPart(all, part int) string {
	if all == 0 {
		return "0"
	}
	return commas(all) + " (" + commas(part) + ")"
}

func commas(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", commas(n/1000), n%1000)
}

// Print writes each row for the terminal. Before that, it explains the rows with a flush or a page that stays stale.
func (rows Rows) Print(out io.Writer) {
	var table strings.Builder
	const format = "%-14s %-11s %4v %7v %8.8v %7v %11v %8v %7v %10v %7v\n"
	fmt.Fprintf(&table, format, "operation", "system", "seed", "purges", "stale s", "at end", "unanswered", "flushes",
		"untrue", "after 1 s", "failed")
	for _, r := range slices.SortedFunc(slices.Values(rows), compare) {
		fmt.Fprintf(&table, format, r.Operation, r.System, r.Seed, r.Purges, fmt.Sprintf("%.1f", r.StaleSeconds),
			r.AtEnd, r.Unanswered, r.Flushes, r.Untrue, r.StillUntrue, r.Failed)
		if r.Flushes > 0 || r.AtEnd > 0 {
			fmt.Fprintf(out, "%s, %s, seed %d, from %s:\n%s\n\n", r.Operation, r.System, r.Seed,
				r.Began.Format("15:04:05.000"), strings.Join(r.firstNotes(), "\n"))
		}
	}
	fmt.Fprintln(out, table.String())
}

// firstNotes returns the notes, but not hundreds of stale pages.
func (r Row) firstNotes() []string {
	const most = 20
	if len(r.Notes) <= most {
		return r.Notes
	}
	return append(r.Notes[:most:most], fmt.Sprintf("and %d more", len(r.Notes)-most))
}

// compare orders rows as the lists of operations and systems do, and then by seed.
func compare(a, b Row) int {
	rank := func(r Row) []int {
		return []int{
			slices.IndexFunc(slices.Concat(Operations, Imports), func(o Operation) bool { return o.Name == r.Operation }),
			slices.IndexFunc(Systems, func(s System) bool { return s.Name == r.System }),
			r.Seed,
		}
	}
	return slices.Compare(rank(a), rank(b))
}
