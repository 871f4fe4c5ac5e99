package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/rpc/roll"
)

func linesOf(names ...string) (lines []roll.Line) {
	for _, name := range names {
		lines = append(lines, roll.Line{ID: peer.ID{1}, Name: name, Started: 1})
	}
	return lines
}

// writeRoll returns a writer that has saved some lines at one time.
func writeRoll(t *testing.T, path string, at int64, names ...string) *rollWriter {
	t.Helper()
	w := &rollWriter{path: path}
	if err := w.writeAll(&rollFile{Format: rollFormat, SavedAt: time.Unix(at, 0), Lines: linesOf(names...)}); err != nil {
		t.Fatal(err)
	}
	return w
}

func wantRoll(t *testing.T, path, want string) {
	t.Helper()
	saved, err := readRollFile(path)
	var names []string
	for _, l := range saved.Lines {
		names = append(names, l.Name)
	}
	if got := strings.Join(names, " "); got != want || err != nil {
		t.Errorf("the roll has %q, %v; want %q", got, err, want)
	}
}

func TestTheChangesOfTheRollOutlastAKillAtAnyByte(t *testing.T) {
	path := filepath.Join(t.TempDir(), "roll")
	w := writeRoll(t, path, 1, "a", "b")
	_ = w.append(append(linesOf("c"), roll.Line{Name: "a"}))
	first, _ := os.ReadFile(path + rollChangesEnding)
	_ = w.append(linesOf("d"))
	both, _ := os.ReadFile(path + rollChangesEnding)
	wantRoll(t, path, "b c d")

	for length := len(first); length < len(both); length++ {
		if err := os.WriteFile(path+rollChangesEnding, both[:length], 0o600); err != nil {
			t.Fatal(err)
		}
		wantRoll(t, path, "b c")
	}
}

func TestTheChangesOfARollThatWasReplacedAreVoid(t *testing.T) {
	path := filepath.Join(t.TempDir(), "roll")
	w := writeRoll(t, path, 1, "a", "b", "c")
	writeRoll(t, path, 2, "a", "x")

	_ = w.append([]roll.Line{{Name: "a"}})

	wantRoll(t, path, "a x")
	if !w.needsAll() {
		t.Error("the first writer goes on with its changes")
	}
}

func TestTheBytesWrittenFollowTheChangesOfTheRoll(t *testing.T) {
	var names []string
	for n := range 1000 {
		names = append(names, fmt.Sprint("web-", n))
	}
	w := writeRoll(t, filepath.Join(t.TempDir(), "roll"), 1, names...)
	saves := 0

	for part := range slices.Chunk(slices.Concat(names, names), 100) {
		if w.needsAll() {
			break
		}
		_ = w.append(linesOf(part...))
		saves++
	}

	if saves < 9 || saves > 11 {
		t.Errorf("the whole file is due after %d changes of a tenth of its lines, want about 10", saves)
	}
}
