package node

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

	"github.com/starlingmesh/starling/node/config"
)

//go:generate go test -run TestReferencesAreCurrent . -update

var update = flag.Bool("update", false, "write the generated files")

// TestReferencesAreCurrent compares the generated reference pages with the metrics and limits of a node.
func TestReferencesAreCurrent(t *testing.T) {
	for name, text := range map[string]string{"metrics.md": metricsReference(), "limits.md": limitsReference()} {
		file := filepath.Join("..", "docs", "reference", name)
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
	counting := regexp.MustCompile(`(?:[cC]ount(?:Many)?(?:Locked)?\(|Count(?:er)?\{)"(\w+)", `)
	counted := map[string]bool{}
	for _, pattern := range []string{"../rpc/*.go", "../rpc/local/*.go", "../rpc/delivery/*.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files (%v)", pattern, err)
		}
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range counting.FindAllStringSubmatch(string(text), -1) {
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
	n, err := New(t.Context(), Options{Config: cfg, Log: NewLogger(io.Discard, cfg.Log)})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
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
		text, err := os.ReadFile(filepath.Join("../charts/starling/files", name))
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
	text, err := os.ReadFile("../overlay/reject.go")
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
	b.WriteString("<!-- Generated by `make generate` from node/metrics_*.go. Do not edit. -->\n\n" +
		"# Metrics reference\n\n" +
		"If `http.listen` is set in the configuration, the sidecar serves these metrics at `/metrics` in the format of Prometheus. It also\n" +
		"serves the standard metrics of the Go runtime (`go_…`) and of the process (`process_…`).\n")
	section := ""
	for _, m := range catalog() {
		title := map[string]string{"overlay": "Connections between nodes", "rpc": "Calls and applications", "state": "Replicated state", "discovery": "Discovery"}[strings.Split(m.name, "_")[0]]
		if strings.HasPrefix(m.name, "repeat_") {
			title = "Repetition of missed requests"
		}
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
