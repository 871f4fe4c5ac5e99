package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/cmd/starling/logging"
	"github.com/starlingmesh/starling/internal/config"
)

//go:generate go test -run TestReferencesAreCurrent . -update

var update = flag.Bool("update", false, "write the generated files")

// TestReferencesAreCurrent compares the generated reference pages with the commands, metrics and limits of the program.
func TestReferencesAreCurrent(t *testing.T) {
	for name, text := range map[string]string{"cli.md": cliReference(), "metrics.md": metricsReference(), "limits.md": limitsReference()} {
		file := filepath.Join("..", "..", "docs", "reference", name)
		if *update {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != text {
			t.Errorf("%s is out of date: run `make generate` (%v)", file, err)
		}
	}
}

// TestEveryCounterOfRPCIsAMetric compares the names that package rpc counts with the metrics, in both directions.
func TestEveryCounterOfRPCIsAMetric(t *testing.T) {
	counted := map[string]bool{}
	for _, pattern := range []string{"../../rpc/*.go", "../../rpc/local/*.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files (%v)", pattern, err)
		}
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range regexp.MustCompile(`(?:[cC]ount\(|Counter\{)"(\w+)", `).FindAllStringSubmatch(string(text), -1) {
				counted[found[1]] = true
			}
		}
	}
	for _, m := range catalog() {
		name := strings.TrimSuffix(strings.TrimPrefix(m.name, "rpc_"), "_total")
		if m.kind == counter && strings.HasPrefix(m.name, "rpc_") && !counted[name] {
			t.Errorf("starling_%s: nothing counts it", m.name)
		}
		delete(counted, name)
	}
	for name := range counted {
		t.Errorf("%s is counted, but not defined as a metric", name)
	}
}

func TestDefinitionsOfMetricsFollowTheConventions(t *testing.T) {
	for _, m := range catalog() {
		if !strings.HasSuffix(m.help, ".") || strings.HasSuffix(m.name, "_total") != (m.kind == counter) {
			t.Errorf("starling_%s: the help has no full stop, or the name does not fit the type", m.name)
		}
	}
}

// A value with labels that are not in its definition would panic or be missing in the reference.
func TestMetricsOfANodeMatchTheirDefinitions(t *testing.T) {
	t.Chdir(t.TempDir()) // paths of sockets must be short
	cfg, err := config.Parse("f", []byte("{cluster: c, listen: '127.0.0.1:0', security: {insecure: true}, api: {socket: api.sock}}"))
	if err != nil {
		t.Fatal(err)
	}
	n, err := newNode(t.Context(), cfg, nil, logging.New(io.Discard, cfg.Log))
	if err != nil {
		t.Fatal(err)
	}
	defer n.close()
	families, err := newRegistry(n).Gather()
	if err != nil {
		t.Fatal(err)
	}
	metrics := map[string]metric{}
	for _, m := range catalog() {
		metrics["starling_"+m.name] = m
	}
	for _, family := range families {
		m, ours := metrics[family.GetName()]
		if !ours {
			continue // of the Go runtime or of the process
		}
		delete(metrics, family.GetName())
		for _, one := range family.GetMetric() {
			for _, pair := range one.GetLabel() {
				i := slices.IndexFunc(m.labels, func(l label) bool { return l.name == pair.GetName() })
				if values := m.labels[i].values; values != nil && !slices.ContainsFunc(values, func(v value) bool { return v.name == pair.GetValue() }) {
					t.Errorf("%s: the value %q of the label %s is not defined", family.GetName(), pair.GetValue(), pair.GetName())
				}
			}
		}
	}
	for name, m := range metrics {
		if len(m.labels) == 0 && m.name != "certificate_expiration_timestamp_seconds" { // with a key, nothing expires
			t.Errorf("%s has no value", name)
		}
	}
}

func TestAlertsAndDashboardUseExistingMetrics(t *testing.T) {
	known := map[string]bool{}
	for _, m := range catalog() {
		known["starling_"+m.name] = true
	}
	for _, name := range []string{"alerts.yaml", "dashboard.json"} {
		text, err := os.ReadFile(filepath.Join("../../charts/starling/files", name))
		if err != nil {
			t.Fatal(err)
		}
		used := regexp.MustCompile(`starling_[a-z_]+`).FindAllString(string(text), -1)
		if len(used) < 10 {
			t.Errorf("%s names %d metrics", name, len(used))
		}
		for _, metric := range used {
			if !known[strings.TrimSuffix(metric, "_bucket")] {
				t.Errorf("%s: there is no metric %s", name, metric)
			}
		}
	}
}

// TestEveryReasonForARejectedConnectionIsExplained compares refusedReasons with the names in package overlay.
func TestEveryReasonForARejectedConnectionIsExplained(t *testing.T) {
	text, err := os.ReadFile("../../overlay/reject.go")
	if err != nil {
		t.Fatal(err)
	}
	list := regexp.MustCompile(`(?s)rejectReasonNames = .*?\{\s*"",(.*?)\}`).FindSubmatch(text)
	if list == nil {
		t.Fatal("overlay/reject.go has no rejectReasonNames")
	}
	var want, got []string
	for _, name := range regexp.MustCompile(`"(\w+)"`).FindAllSubmatch(list[1], -1) {
		want = append(want, string(name[1]))
	}
	for _, r := range refusedReasons {
		got = append(got, r.name)
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("refusedReasons has %v, package overlay has %v", got, want)
	}
}

// metricsReference returns the text of docs/reference/metrics.md.
func metricsReference() string {
	var b strings.Builder
	b.WriteString("<!-- Generated by `make generate` from the metrics_*.go files in cmd/starling. Do not edit. -->\n\n" +
		"# Metrics reference\n\n" +
		"If `http.listen` is set in the configuration, the sidecar serves these metrics at `/metrics` in the format of Prometheus. It also\n" +
		"serves the standard metrics of the Go runtime (`go_…`) and of the process (`process_…`).\n")
	section := ""
	for _, m := range catalog() {
		title := map[string]string{"overlay": "Connections between nodes", "rpc": "Calls and applications", "state": "Replicated state", "discovery": "Discovery"}[strings.Split(m.name, "_")[0]]
		if title == "" {
			title = "General"
		}
		if title != section {
			section = title
			fmt.Fprintf(&b, "\n## %s\n", section)
		}
		kind := "gauge"
		if m.measure != nil {
			kind = "histogram"
		} else if m.kind == counter {
			kind = "counter"
		}
		fmt.Fprintf(&b, "\n### `starling_%s`\n\n%s Type: %s.\n", m.name, m.help, kind)
		if m.watch != "" {
			fmt.Fprintf(&b, "\n**Watch:** %s\n", m.watch)
		}
		for _, l := range m.labels {
			l.describe(&b)
		}
	}
	return b.String()
}

// describe writes the label and its values: in one line, or as a table if they have meanings.
func (l label) describe(b *strings.Builder) {
	if len(l.values) == 0 {
		fmt.Fprintf(b, "\nLabel `%s`: %s.\n", l.name, l.means)
		return
	}
	if l.values[0].means == "" {
		names := make([]string, 0, len(l.values))
		for _, v := range l.values {
			names = append(names, "`"+v.name+"`")
		}
		fmt.Fprintf(b, "\nLabel `%s`: %s.\n", l.name, strings.Join(names, ", "))
		return
	}
	fmt.Fprintf(b, "\n| `%s` | meaning |\n|---|---|\n", l.name)
	for _, v := range l.values {
		fmt.Fprintf(b, "| `%s` | %s |\n", v.name, v.means)
	}
}

// cliReference returns the text of docs/reference/cli.md.
func cliReference() string {
	root := newRoot(new(bool))
	var b strings.Builder
	b.WriteString("<!-- Generated by `make generate` from the commands in cmd/starling. Do not edit. -->\n\n" +
		"# Command reference\n\n`starling help COMMAND` prints the same texts.\n\n| command | purpose |\n|---|---|\n")
	var commands []*cobra.Command
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			if !sub.Hidden {
				commands = append(commands, sub)
				walk(sub)
			}
		}
	}
	walk(root)
	for _, c := range commands {
		path := c.CommandPath()
		fmt.Fprintf(&b, "| [`%s`](#%s) | %s |\n", path, strings.ReplaceAll(path, " ", "-"), c.Short)
	}
	b.WriteString("\n`starling completion SHELL` prints a script that completes commands in bash, zsh, fish or PowerShell.\n" +
		"\n## Exit codes\n\n| code | meaning |\n|---|---|\n")
	for _, code := range term.Codes {
		fmt.Fprintf(&b, "| %d | %s |\n", code.Code, strings.ReplaceAll(code.Means, `"`, "`"))
	}
	b.WriteString("\n`starling run` returns the exit code of its command instead.\n" +
		"\n## Flags of most commands\n\n`starling help COMMAND` shows whether a command has them.\n\n| flag | default | description |\n|---|---|---|\n")
	var common []string
	for _, name := range []string{"admin-socket", "socket", "output"} {
		row := flagRow(commands[slices.IndexFunc(commands, func(c *cobra.Command) bool { return c.Name() == "check" })].Flags().Lookup(name))
		common = append(common, row)
		b.WriteString(row)
	}
	for _, c := range commands {
		describe(&b, c, common)
	}
	return b.String()
}

// describe writes the section of a command. It leaves out the rows of common flags.
func describe(b *strings.Builder, c *cobra.Command, common []string) {
	fmt.Fprintf(b, "\n## %s\n\n", c.CommandPath())
	text := c.Long
	if text == "" {
		text = c.Short + "."
	}
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		if strings.HasPrefix(paragraph, "  ") {
			fmt.Fprintf(b, "```text\n%s\n```\n\n", paragraph)
			continue
		}
		fmt.Fprintf(b, "%s\n\n", strings.NewReplacer("<", "\\<", "*", "\\*").Replace(paragraph))
	}
	if !c.HasSubCommands() {
		fmt.Fprintf(b, "```text\n%s\n```\n", c.UseLine())
	} else {
		fmt.Fprintf(b, "```text\n%s COMMAND\n```\n", c.CommandPath())
	}
	var rows []string
	add := func(f *pflag.Flag) {
		if row := flagRow(f); f.Name != "help" && !f.Hidden && !slices.Contains(common, row) {
			rows = append(rows, row)
		}
	}
	c.LocalFlags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)
	if len(rows) > 0 {
		slices.Sort(rows)
		fmt.Fprintf(b, "\n| flag | default | description |\n|---|---|---|\n%s", strings.Join(rows, ""))
	}
	if c.Example != "" {
		fmt.Fprintf(b, "\nExamples:\n\n```sh\n%s\n```\n", regexp.MustCompile(`(?m)^  `).ReplaceAllString(c.Example, ""))
	}
}

// flagRow is the row of a flag in the table of its command.
func flagRow(f *pflag.Flag) string {
	kind, usage := pflag.UnquoteUsage(f)
	name := "--" + f.Name
	if kind != "" {
		name += " " + kind
	}
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	value := ""
	if !slices.Contains([]string{"", "false", "[]"}, f.DefValue) {
		value = "`" + f.DefValue + "`"
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", name, value, strings.ReplaceAll(usage, "|", "\\|"))
}
