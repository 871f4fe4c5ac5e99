package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"text/template"
)

//go:embed benchmarks.md.tmpl
var documentText string

// document writes benchmarks.md, its figures, and all results as JSON. If this run does not have all suites, the others keep their
// earlier results.
func (r Report) document(docs string) error {
	results := filepath.Join(docs, "figures", "benchmarks.json")
	all, err := readReport(results)
	if err != nil {
		return err
	}
	maps.Copy(all, r)
	for _, s := range suites() {
		if all[s.name] == nil {
			return fmt.Errorf("the report needs results of the workloads %s", strings.Join(s.workloads, ","))
		}
	}
	text, err := all.page()
	if err != nil {
		return err
	}
	write := func(name, text string) error {
		return os.WriteFile(filepath.Join(docs, name), []byte(text), 0o644) //nolint:gosec // documentation is for everybody
	}
	c := all[calls]
	return errors.Join(
		write("benchmarks.md", text),
		write("figures/benchmark-latency.svg", c.plot(latency, "Time of a call to all nodes, one caller: median, in milliseconds (less is better)")),
		write("figures/benchmark-rate.svg", c.plot(rate, fmt.Sprintf("Calls to all nodes per second, %d callers (more is better)", manyCallers))),
		write("figures/benchmark-broadcast.svg", c.plot(broadcast, "Messages per second from one publisher to all nodes (more is better)")),
		all.write(results))
}

// page returns the text of benchmarks.md. The functions of the template select the suite by the workload.
func (r Report) page() (string, error) {
	of := func(workload string) *Results {
		if workload == forwarded {
			return r[forwarded]
		}
		return r[calls]
	}
	page, err := template.New("benchmarks.md").Funcs(template.FuncMap{
		"about":      func(suite string) string { return r[suite].about() },
		"comparison": func(workload string) string { return markdown(of(workload).comparison(workload)) },
		"entries":    func() string { return markdown(r[state].entries()) },
		"idle":       func() string { return markdown(r[calls].idleTable()) },
	}).Parse(documentText)
	if err != nil {
		return "", fmt.Errorf("read the template of the report: %w", err)
	}
	var text bytes.Buffer
	if err := page.Execute(&text, r); err != nil {
		return "", fmt.Errorf("write the report: %w", err)
	}
	return text.String(), nil
}

func markdown(rows [][]string) string {
	var b strings.Builder
	for i, row := range rows {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
		if i == 0 {
			b.WriteString("|" + strings.Repeat("---|", len(row)) + "\n")
		}
	}
	return b.String()
}
