package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/internal/base/human"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/node/health"
)

// topSummary describes the cluster in one line.
func topSummary(s *health.Sample) string {
	text := fmt.Sprintf("%d alive, %d suspect, %d down; %s calls/s, %s failed/s", s.Alive, s.Suspect, s.Down, number(s.Started), number(s.Failed))
	if s.Listed > 0 {
		text += fmt.Sprintf("; discovery lists %d nodes, run `starling check`", s.Listed)
	}
	if len(s.Versions) < 2 {
		return text
	}
	versions := make([]string, 0, len(s.Versions))
	for _, v := range slices.SortedFunc(maps.Keys(s.Versions), health.CompareVersions) {
		versions = append(versions, fmt.Sprintf("%s (%d nodes)", short(v), s.Versions[v]))
	}
	return term.Visible(text + "; versions: " + strings.Join(versions, ", "))
}

// sampleTable returns one row for each node. Text of other nodes can have any content, so that it is shortened here and escaped by Table.
func sampleTable(s *health.Sample) *term.Table {
	t := term.NewTable("name", "status", "version", "rtt", "calls/s", "failed/s", "served/s", "errors/s", "handler", "open", "memory", "problems")
	for i := range s.Nodes {
		n := &s.Nodes[i]
		status := term.Paint(n.Status, [...]term.Color{health.Healthy: term.Green, health.Notice: term.Faint, health.Warning: term.Yellow, health.Critical: term.Red}[n.Severity])
		problems := strings.Join(n.Problems, ", ")
		if !n.Replied {
			t.Row(short(n.Name), status, problems)
			continue
		}
		row := []any{short(n.Name), status, short(n.Version), measured(n.RoundTrip)}
		if r := n.Rates; r != nil {
			row = append(row, number(r.Started), failures(r.Failed), number(r.Served), failures(r.Errors), measured(r.Handler))
		} else {
			row = append(row, "", "", "", "", "")
		}
		t.Row(append(row, n.Open, fmt.Sprintf("%d MiB", n.Memory>>20), problems)...)
	}
	return t
}

// short returns the beginning of a name or version.
func short(text string) string {
	const most = 24
	if cut := term.Cut(text, most-1); len(cut) < len(text) {
		return cut + "…"
	}
	return text
}

func number(n float64) string {
	if n > 0 && n < 10 {
		return fmt.Sprintf("%.1f", n)
	}
	return fmt.Sprintf("%.0f", n)
}

func failures(n float64) term.Cell {
	if n > 0 {
		return term.Paint(number(n), term.Red)
	}
	return term.Paint("0", term.Plain)
}

// measured returns an empty string for 0, which means that nothing was measured.
func measured(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return human.Duration(seconds)
}
