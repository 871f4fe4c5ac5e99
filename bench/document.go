package main

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
)

const docs = "../docs"

//go:embed benchmarks.md.tmpl
var pageText string

// A page has the published results, in the order of the workloads. Its exported methods are for the template.
type page []*Result

// publish adds results to those in figures/benchmarks.json, and writes benchmarks.md and its figure from all of them.
func publish(docs string, fresh ...*Result) error {
	path := filepath.Join(docs, "figures", "benchmarks.json")
	var p page
	stored, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(stored, &p)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w", path, err)
	}
	p = p.with(fresh)
	var lines []string
	for _, r := range p {
		line, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("encode the results of %s: %w", r.Workload, err)
		}
		lines = append(lines, string(line))
	}
	var text strings.Builder
	if err := template.Must(template.New("").Parse(pageText)).Execute(&text, p); err != nil {
		return fmt.Errorf("write the page: %w", err)
	}
	return errors.Join(
		os.WriteFile(path, []byte("[\n"+strings.Join(lines, ",\n")+"\n]\n"), 0o644),
		os.WriteFile(filepath.Join(docs, "benchmarks.md"), []byte(text.String()), 0o644),
		os.WriteFile(filepath.Join(docs, "figures", "benchmarks.svg"), []byte(p.plot()), 0o644))
}

// with returns the page with the fresh results in the place of older ones, and without the results of workloads that no longer exist.
func (p page) with(fresh []*Result) (merged page) {
	for _, w := range workloads {
		from := len(merged)
		for _, r := range slices.Concat(fresh, p) {
			if r.Workload == w.name && !slices.ContainsFunc(merged[from:], func(have *Result) bool { return have.Nodes == r.Nodes }) {
				merged = append(merged, r)
			}
		}
		slices.SortFunc(merged[from:], func(a, b *Result) int { return cmp.Compare(a.Nodes, b.Nodes) })
	}
	return merged
}

// About names the machines, the versions and the load of all runs on the page.
func (p page) About() string {
	var machines, versions, loads []string
	var others []float64
	add := func(list *[]string, word string) {
		if !slices.Contains(*list, word) {
			*list = append(*list, word)
		}
	}
	for _, r := range p {
		add(&machines, r.Machine)
		add(&loads, r.Load)
		for _, s := range r.Series {
			add(&versions, s.Version)
		}
		others = append(others, r.Others)
	}
	return fmt.Sprintf("Machine: %s. Versions: %s. Load average at the start: %s. Between the workloads, other processes used %.0f %% of the CPU time (median), at most %.0f %%.",
		strings.Join(machines, "; "), strings.Join(versions, ", "), strings.Join(loads, ", "), quantile(others, 0.5), slices.Max(others))
}

// Comparison returns the rows of the workloads with this unit: one for each system that Starling is compared with.
func (p page) Comparison(unit string) string {
	var b strings.Builder
	for _, r := range p {
		w, _ := findWorkload(r.Workload)
		for _, other := range r.Series[1:] {
			if s := r.Series[0]; w.unit == unit {
				cpu := figure(s.cpu()) + " / " + figure(other.cpu())
				if w.shaped {
					cpu = "-" // most of it belongs to the bulk transfer
				}
				fmt.Fprintf(&b, "| %s | %d | %s | %s | %s | **%s** | %s | %d / %d |\n", w.about, r.Nodes, other.System,
					figure(s.median()), figure(other.median()), figure(s.to(other).median), cpu, s.Lost, other.Lost)
			}
		}
	}
	return b.String()
}

// Facts returns one row for each fact. It has the values of all systems.
func (p page) Facts() string {
	var b strings.Builder
	for _, r := range p {
		w, _ := findWorkload(r.Workload)
		about := fmt.Sprintf("%s | %d", w.about, r.Nodes)
		for i, f := range r.Series[0].factsOf(w) {
			var others []string
			for _, s := range r.Series[1:] {
				others = append(others, s.System+": "+figure(s.factsOf(w)[i].Value))
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", about, f.Name, figure(f.Value), strings.Join(others, "; "))
			about = "|"
		}
	}
	return b.String()
}
