package term

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/base/human"
)

// Table is a table for people. It uses colors only on a terminal.
type Table struct {
	head []string
	rows [][]Cell
}

// Cell is one value of a table.
type Cell struct {
	Text  string
	Color Color
}

// Paint returns a value with a color.
func Paint(text string, c Color) Cell { return Cell{Text: text, Color: c} }

// Color is an ANSI SGR parameter.
type Color string

// The colors.
const (
	Plain  Color = ""
	Green  Color = "32"
	Yellow Color = "33"
	Red    Color = "31"
	Faint  Color = "2"
)

// NewTable returns a table with these column names.
func NewTable(head ...string) *Table { return &Table{head: head} }

// Row adds a row. A value is a Cell, or it is printed as by fmt.Sprint.
func (t *Table) Row(values ...any) {
	cells := make([]Cell, 0, len(values))
	for _, v := range values {
		if c, ok := v.(Cell); ok {
			cells = append(cells, Cell{human.Visible(c.Text), c.Color})
			continue
		}
		cells = append(cells, Cell{Text: human.Visible(fmt.Sprint(v))})
	}
	t.rows = append(t.rows, cells)
}

// Len returns the number of rows.
func (t *Table) Len() int { return len(t.rows) }

// Note adds a line of text that does not change the width of the columns.
func (t *Table) Note(text string) { t.rows = append(t.rows, []Cell{{Text: human.Visible(text)}}) }

// Write prints the table.
func (t *Table) Write(w io.Writer) {
	for _, line := range t.Lines(0, SupportsColor(w)) {
		fmt.Fprintln(w, line)
	}
}

// Lines returns the lines of the table. The first one has the names of the columns. If width is not 0, longer lines are cut.
func (t *Table) Lines(width int, colored bool) []string {
	head := make([]Cell, 0, len(t.head))
	for _, h := range t.head {
		head = append(head, Cell{strings.ToUpper(h), Faint})
	}
	lines := append([][]Cell{head}, t.rows...)
	columns := make([]int, len(t.head))
	for _, line := range lines {
		for i, c := range line {
			if i < len(line)-1 || len(line) == len(t.head) { // the last value of a short line extends over the next columns
				columns[i] = max(columns[i], utf8.RuneCountInString(c.Text))
			}
		}
	}
	out := make([]string, 0, len(lines))
	for _, line := range lines {
		var b strings.Builder
		used := 0
		for i, c := range line {
			text := c.Text
			if i < len(line)-1 {
				text += strings.Repeat(" ", columns[i]-utf8.RuneCountInString(c.Text)+2)
			}
			if width > 0 {
				text = Cut(text, width-used)
			}
			used += utf8.RuneCountInString(text)
			if colored && c.Color != Plain && text != "" {
				text = "\x1b[" + string(c.Color) + "m" + text + "\x1b[0m"
			}
			b.WriteString(text)
		}
		out = append(out, strings.TrimRight(b.String(), " "))
	}
	return out
}

// Cut returns the first characters of a text.
func Cut(text string, most int) string {
	if r := []rune(text); len(r) > most {
		return string(r[:most])
	}
	return text
}

// Wrap divides a text into lines of at most width characters.
func Wrap(text string, width int) (lines []string) {
	for line := range slices.Chunk([]rune(text), max(width, 1)) {
		lines = append(lines, string(line))
	}
	return lines
}

// SupportsColor reports whether w is a terminal with colors, and NO_COLOR (no-color.org) is not set.
func SupportsColor(w io.Writer) bool {
	return IsTerminal(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}
