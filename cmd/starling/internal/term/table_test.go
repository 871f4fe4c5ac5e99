package term

import (
	"slices"
	"testing"
)

func TestLinesOfATable(t *testing.T) {
	table := NewTable("node", "state", "load")
	table.Row("a", Paint("ok", Green), 5)
	table.Row("long-name", "a long reason instead of the other values")
	table.Note("a note that is longer than all columns together")
	want := []string{
		"NODE       STATE  LOAD",
		"a          ok     5",
		"long-name  a long reason instead of the other values",
		"a note that is longer than all columns together",
	}
	if got := table.Lines(0, false); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	want = []string{"\x1b[2mNODE       \x1b[0m\x1b[2mS\x1b[0m", "a          \x1b[32mo\x1b[0m", "long-name  a", "a note that"}
	if got := table.Lines(12, true); !slices.Equal(got, want) {
		t.Errorf("12 columns: got %q", got)
	}
}
