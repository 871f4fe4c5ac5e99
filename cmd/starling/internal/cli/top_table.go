package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/base/human"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/health"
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
	return human.Visible(text + "; versions: " + strings.Join(versions, ", "))
}

// sampleTable returns one row for each node. Text of other nodes can have any content, so that it is shortened here and escaped by Table.
func sampleTable(s *health.Sample) *term.Table {
	t := term.NewTable("name", "status", "version", "rtt", "calls/s", "failed/s", "served/s", "errors/s", "handler", "open", "memory", "problems")
	for i := range s.Nodes {
		n := &s.Nodes[i]
		status := term.Paint(n.Status, [...]term.Color{health.Healthy: term.Green, health.Notice: term.Faint, health.Warning: term.Yellow, health.Critical: term.Red}[n.Severity])
		problems := strings.Join(n.Remarks(), ", ")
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

// screenRows returns the head of the table, and the lines of each node. Problems that do not fit into the width of the
// screen move below their node.
func screenRows(s *health.Sample, width int, colored bool) (head string, rows [][]string) {
	const indent = "  "
	fitting := &health.Sample{Nodes: slices.Clone(s.Nodes)}
	rows = make([][]string, len(s.Nodes))
	for i, line := range sampleTable(s).Lines(0, false)[1:] {
		if utf8.RuneCountInString(line) <= width {
			continue
		}
		fitting.Nodes[i].Problems = nil
		fitting.Nodes[i].Disconnected = ""
		problems := human.Visible(strings.Join(s.Nodes[i].Remarks(), ", "))
		for _, part := range term.Wrap(problems, width-len(indent)) {
			rows[i] = append(rows[i], indent+part)
		}
	}
	table := sampleTable(fitting).Lines(width, colored)
	for i, line := range table[1:] {
		rows[i] = slices.Insert(rows[i], 0, line)
	}
	return table[0], rows
}

// rowsWithin returns how many of the first rows fit into a number of lines.
func rowsWithin(rows [][]string, lines int) int {
	for i, row := range rows {
		lines -= len(row)
		if lines < 0 {
			return i
		}
	}
	return len(rows)
}

// short limits a name or version. It keeps the end, in which the pods of a workload differ.
func short(text string) string {
	const most = 26
	return human.Abridge(text, most)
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
