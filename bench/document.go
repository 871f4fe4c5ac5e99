package main

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"github.com/starlingmesh/starling/bench/outages"
)

// Paths of the source tree, and of the files in it that -report writes.
const (
	root          = ".."
	resultsFile   = "docs/figures/benchmarks.json"
	outagesFile   = "docs/figures/outages.json"
	scaleFile     = "docs/figures/scale.json"
	largeFile     = "docs/figures/large.json"
	pathsFile     = "docs/figures/paths.json"
	breadthFile   = "docs/figures/breadth.json"
	scalePlotFile = "docs/figures/scale.svg"
	plotFile      = "docs/figures/benchmarks.svg"
	guidePage     = "docs/benchmarks.md"
	clusterPage   = "docs/reference/benchmarks-cluster.md"
	outagesPage   = "docs/reference/benchmarks-outages.md"
	speedPage     = "docs/reference/benchmarks-speed.md"
	readmeFile    = "README.md"
)

// pageTemplates names the template of each page.
var pageTemplates = map[string]string{
	guidePage:   "benchmarks.md.tmpl",
	clusterPage: "cluster.md.tmpl",
	outagesPage: "outages.md.tmpl",
	speedPage:   "speed.md.tmpl",
}

// The generated part of the README lies between these lines.
const (
	tableBegins = "<!-- `make bench` and `make bench-scale` write the following part from bench/readme.md.tmpl, " +
		"with BENCHFLAGS=-report. -->\n"
	tableEnds = "<!-- The generated part ends here. -->\n"
)

//go:embed *.tmpl
var templates embed.FS

// A page has the results of one run, in the order of the workloads. Its exported methods are for the templates.
type page []*Result

// publish replaces the stored run, and writes the pages from the new one.
func publish(root string, p page) error {
	var lines []string
	for _, r := range p {
		line, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("encode the results of %s: %w", r.Workload, err)
		}
		lines = append(lines, string(line))
	}
	if err := writeFile(root, resultsFile, "[\n"+strings.Join(lines, ",\n")+"\n]\n"); err != nil {
		return err
	}
	return publishAgain(root)
}

// publishOutages replaces the stored run of the benchmark of outages, and writes the pages.
func publishOutages(root string, run *outageRun) error {
	return publishRows(root, outagesFile, run, "operation")
}

// publishRows stores a run with a line for each row, and writes the pages. firstKey is the first field of a row.
func publishRows(root, file string, run any, firstKey string) error {
	text, err := json.Marshal(run)
	if err != nil {
		return fmt.Errorf("encode the results: %w", err)
	}
	rowBegins := `{"` + firstKey + `"`
	rowsOnLines := strings.ReplaceAll(string(text), rowBegins, "\n"+rowBegins)
	if err := writeFile(root, file, rowsOnLines+"\n"); err != nil {
		return err
	}
	return publishAgain(root)
}

// A document has the stored runs of all benchmarks, for the templates.
type document struct {
	page
	Outages *outageRun  // nil if there is none
	Scale   *scaleRun   // nil if there is none
	Large   *scaleRun   // played members and embedded nodes; nil if there is none
	Paths   *scaleRun   // direct calls and the tree; nil if there is none
	Breadth *breadthRun // nil if there is none
}

// Operations returns the operations of the benchmark of outages.
func (document) Operations() []outages.Operation { return outages.Operations }

// Imports returns its operations with thousands of purges.
func (document) Imports() []outages.Operation { return outages.Imports }

func readJSON(root, name string, value any) error {
	stored, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(stored, value); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	return nil
}

// publishAgain writes the pages, their plots and the README's table from the stored runs.
func publishAgain(root string) error {
	var p document
	if err := readJSON(root, resultsFile, &p.page); err != nil {
		return err
	}
	runs := map[string]any{
		outagesFile: &p.Outages, scaleFile: &p.Scale, largeFile: &p.Large, pathsFile: &p.Paths, breadthFile: &p.Breadth,
	}
	for file, run := range runs {
		if err := readJSON(root, file, run); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if len(p.page) == 0 {
		return fmt.Errorf("%s has no results", resultsFile)
	}
	for file, source := range pageTemplates {
		text, err := p.fill(source)
		if err != nil {
			return err
		}
		if err := writeFile(root, file, text); err != nil {
			return err
		}
	}
	var err error
	if p.Scale != nil {
		err = writeFile(root, scalePlotFile, p.Scale.plot())
	}
	return errors.Join(err, writeFile(root, plotFile, p.plot()), p.updateReadme(root))
}

func (p document) updateReadme(root string) error {
	readme, err := os.ReadFile(filepath.Join(root, readmeFile))
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(readme), tableBegins)
	_, after, found := strings.Cut(rest, tableEnds)
	if !found {
		return fmt.Errorf("%s lacks one of these lines:\n%s%s", readmeFile, tableBegins, tableEnds)
	}
	table, err := p.fill("readme.md.tmpl")
	if err != nil {
		return err
	}
	return writeFile(root, readmeFile, before+tableBegins+table+tableEnds+after)
}

func (p document) fill(name string) (string, error) {
	var text strings.Builder
	if err := template.Must(template.ParseFS(templates, name)).Execute(&text, p); err != nil {
		return "", fmt.Errorf("write a page: %w", err)
	}
	return text.String(), nil
}

func writeFile(root, name, text string) error {
	return os.WriteFile(filepath.Join(root, name), []byte(text), 0o644)
}

// About names the machine, the versions, the number of rounds, and what else used the machine.
func (p page) About() string {
	var versions []string
	var others []float64
	rounds := 0
	for _, r := range p {
		for _, s := range r.Series {
			if !slices.Contains(versions, s.Version) {
				versions = append(versions, s.Version)
			}
			rounds = max(rounds, len(s.Values))
		}
		others = append(others, r.Others)
	}
	return fmt.Sprintf("Machine: %s. Versions: %s. Rounds of a workload: up to %d. Load average at the start: %s. "+
		"Between the workloads, other processes used %.0f %% of the CPU time (median), at most %.0f %%.",
		p[0].Machine, strings.Join(versions, ", "), rounds, p[0].Load, quantile(others, 0.5), slices.Max(others))
}

// Failures returns a list item for each workload in which a system has failed.
func (p page) Failures() string {
	var b strings.Builder
	for _, r := range p {
		if w, _ := findWorkload(r.Workload); len(r.Failed) > 0 {
			fmt.Fprintf(&b, "* %s: %s\n", w.about, strings.Join(r.Failed, ", "))
		}
	}
	return b.String()
}

// Headline returns the cells of the guide for a workload: the figures of Starling and of the first other system, and
// which one is faster.
func (p page) Headline(name string) (string, error) {
	w, ok := findWorkload(name)
	if !ok {
		return "", fmt.Errorf("there is no workload %s", name)
	}
	rival := w.systems[1].name
	i := slices.IndexFunc(p, func(r *Result) bool { return r.Workload == name })
	if i < 0 || len(p[i].others()) == 0 || p[i].Series[1].System != rival {
		return "- | - | the measurement has failed", nil
	}
	ours, other := p[i].Series[0], p[i].Series[1]
	return fmt.Sprintf("%s | %s: %s | %s", w.value(ours), rival, w.value(other), verdict(w.speed(ours, other))), nil
}

// Of returns the figure of a system in a workload with two digits, or a dash if it was not measured.
func (p page) Of(name, system string) string {
	if value := p.median(name, system); value != 0 {
		return figure(rounded(value, 2))
	}
	return "-"
}

// ToNATS returns the figure of Starling in a workload, divided by that of NATS.
func (p page) ToNATS(name string) string {
	return quotient(p.median(name, starling.name), p.median(name, nats.name))
}

// median returns the figure of a system in a workload, or 0.
func (p page) median(name, system string) float64 {
	for _, r := range p {
		for _, s := range r.Series {
			if r.Workload == name && s.System == system {
				return s.median()
			}
		}
	}
	return 0
}

// quotient returns a ratio with two digits, or a dash if one of the figures is missing.
func quotient(ours, other float64) string {
	if ours == 0 || other == 0 {
		return "-"
	}
	return figure(rounded(ours/other, 2))
}

func (w workload) value(s *Series) string {
	text := figure(s.median()) + " " + w.unit
	if s.Lost > 0 {
		text += fmt.Sprintf(", %d lost", s.Lost)
	}
	return text
}

// speed returns how many times as fast as the other system Starling is.
func (w workload) speed(ours, other *Series) float64 {
	if w.unit == milliseconds {
		return other.median() / ours.median()
	}
	return ours.median() / other.median()
}

func verdict(speed float64) string {
	const noise = 1.05
	switch {
	case speed >= noise:
		return fmt.Sprintf("%.1f × faster", speed)
	case 1/speed >= noise:
		return fmt.Sprintf("%.1f × slower", 1/speed)
	}
	return "about as fast"
}

// Comparison returns the rows of the workloads with this unit: one for each system that Starling is compared with.
func (p page) Comparison(unit string) string {
	var b strings.Builder
	for _, r := range p {
		w, _ := findWorkload(r.Workload)
		for _, other := range r.others() {
			if s := r.Series[0]; w.unit == unit {
				cpu := figure(s.cpu()) + " / " + figure(other.cpu())
				cpu += " | " + figure(s.busiest()) + " / " + figure(other.busiest())
				if w.mixed {
					cpu = "- | -"
				}
				fmt.Fprintf(&b, "| %s | %d | %s | %s | %s | %s | %s | %d / %d |\n", w.about, r.Nodes, other.System,
					figure(s.median()), figure(other.median()), ratioCell(s, other), cpu, s.Lost, other.Lost)
			}
		}
	}
	return b.String()
}

// ratioCell returns the quotient of the two figures in its row, with a warning if the rounds do not support it.
func ratioCell(ours, other *Series) string {
	cell := "**" + figure(ours.median()/other.median()) + "**"
	if rounds := ours.to(other); rounds.isWide() {
		cell += fmt.Sprintf(" (uncertain; single rounds: %s–%s)", figure(rounds.low), figure(rounds.high))
	}
	return cell
}

// Facts returns one row for each fact. It has the values of all systems.
func (p page) Facts() string {
	var b strings.Builder
	for _, r := range p {
		if len(r.Series) == 0 {
			continue
		}
		w, _ := findWorkload(r.Workload)
		about := fmt.Sprintf("%s | %d", w.about, r.Nodes)
		for i, f := range r.Series[0].factsOf(w) {
			var others []string
			for _, s := range r.others() {
				others = append(others, s.System+": "+figure(s.factsOf(w)[i].Value))
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", about, f.Name, figure(f.Value), strings.Join(others, "; "))
			about = "|"
		}
	}
	return b.String()
}
