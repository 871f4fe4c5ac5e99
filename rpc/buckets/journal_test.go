package buckets

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func (m *mesh) add(key string, keep time.Duration) {
	m.Write(time.Now(), &protocol.WriteShared{Key: key, Op: protocol.SharedAdd, Add: 1, Keep: keep})
}

// entries returns what a file must have now.
func (m *mesh) entries() map[string]*protocol.SharedEntry {
	entries := map[string]*protocol.SharedEntry{}
	for _, e := range m.All() {
		entries[e.Key] = e
	}
	return entries
}

// writeMeter adds up the bytes that saves write to the common file.
type writeMeter struct {
	last            os.FileInfo
	bytes, rewrites int64
}

func (w *writeMeter) save(t *testing.T, m *mesh) {
	t.Helper()
	w.last, _ = os.Stat(m.path())
	m.saver.Save(t.Context())
	info, err := os.Stat(m.path())
	if err != nil {
		t.Fatal(err)
	}
	w.bytes += info.Size()
	if os.SameFile(w.last, info) {
		w.bytes -= w.last.Size()
	} else {
		w.rewrites++
	}
}

func TestTheBytesWrittenFollowTheChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t.TempDir(), "shop", 1)
		for i := range 240 {
			m.put(fmt.Sprint("pages/", i), strings.Repeat("x", 50_000))
		}
		m.saver.Save(t.Context())
		pause := saveEvery
		if testing.Short() {
			pause *= 100
		}
		var meter writeMeter
		for end := time.Now().Add(24 * time.Hour); time.Now().Before(end); {
			time.Sleep(pause)
			m.add("visits/today", 0)
			meter.save(t, m)
		}
		t.Logf("beside 12 MB, a counter that changes every %v writes %d bytes in a day", pause, meter.bytes)
		if meter.bytes > 50e6 || meter.rewrites > 1 {
			t.Errorf("%d bytes in a day, and the whole file %d times; want at most 50 MB, and once", meter.bytes, meter.rewrites)
		}
	})
}

func TestSidecarsThatShareAFileAppendToIt(t *testing.T) {
	folder := t.TempDir()
	nodes := []*mesh{start(folder, "shop", 1, as("a", "key")), start(folder, "shop", 2, as("b", "key"))}
	var meter writeMeter
	for i := range 10 {
		nodes[i%2].add("visits/today", 0)
		meter.save(t, nodes[i%2])
	}
	saved, err := ReadFile(nodes[0].path())
	if err != nil {
		t.Fatal(err)
	}
	if sum, _ := protocol.SumOf(saved.Entries[0].Counts); sum != 10 || meter.rewrites != 2 {
		t.Errorf("the sum is %d after %d rewrites, want 10 after one for each start", sum, meter.rewrites)
	}
}

func TestAFileThatHasDoubledIsWrittenWhole(t *testing.T) {
	m := start(t.TempDir(), "shop", 1)
	for range 20 {
		m.put("pages/home", strings.Repeat("x", 50_000))
		m.saver.Save(t.Context())
		if info, err := os.Stat(m.path()); err != nil || info.Size() > 3*51_000+slackBytes {
			t.Fatalf("the file has %d bytes, %v", info.Size(), err)
		}
	}
}

func TestAKillAtAnyByteLeavesAnEarlierStateWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t.TempDir(), "shop", 1)
		states := map[int]map[string]*protocol.SharedEntry{} // by the size of the file
		var file []byte
		for _, change := range []func(){
			func() { m.put("flags/dark", "on") },
			func() { m.add("visits/today", 0) },
			func() { m.Write(time.Now(), &protocol.WriteShared{Key: "flags/dark", Op: protocol.SharedDelete}) },
			func() { m.Wake(time.Now().Add(100 * time.Hour)) }, // it forgets the deletion
		} {
			change()
			m.saver.Save(t.Context())
			file, _ = os.ReadFile(m.path())
			states[len(file)] = m.entries()
		}
		if len(states) != 4 || len(states[len(file)]) != 1 {
			t.Fatalf("got the states %v, want four, and only the counter in the last", states)
		}
		var want map[string]*protocol.SharedEntry
		for size := range len(file) + 1 {
			if state, isWhole := states[size]; isWhole {
				want = state
			}
			if got, _ := read(bytes.NewReader(file[:size])); !reflect.DeepEqual(got.entries, want) {
				t.Fatalf("after %d bytes, the file has %v, want %v", size, got.entries, want)
			}
		}
	})
}

func TestAFlippedBitBeforeTheLastBlockDoesNotPassForACut(t *testing.T) {
	m := start(t.TempDir(), "shop", 1)
	var file []byte
	var last int // where the last block begins
	for _, key := range []string{"flags/a", "flags/b", "flags/c"} {
		m.put(key, "on")
		m.saver.Save(t.Context())
		last = len(file)
		file, _ = os.ReadFile(m.path())
	}
	for at := range last {
		damaged := bytes.Clone(file)
		damaged[at] ^= 1
		if got, err := read(bytes.NewReader(damaged)); err == nil {
			t.Fatalf("with a flipped bit in byte %d of %d, the file has %d entries", at, len(file), len(got.entries))
		}
	}
	if got, err := read(bytes.NewReader(append(file[:last+20:last+20], make([]byte, 100)...))); len(got.entries) != 2 {
		t.Errorf("with the zeros of a power loss at its end, the file has %v, %v", got.entries, err)
	}

	file[last-1] ^= 1
	changeShared(m.path(), func([]byte) []byte { return file })
	next := start(filepath.Dir(m.path()), "shop", 2)
	next.saver.Save(t.Context())
	unused := next.saver.Unused()
	if len(unused) != 1 || !strings.Contains(unused[0].Why, "damaged") {
		t.Fatalf("the unused files are %+v", unused)
	}
	if kept, err := os.ReadFile(unused[0].Path); !bytes.Equal(kept, file) {
		t.Errorf("the file has changed: %v", err)
	}
}

func TestNothingIsAppendedToTheCutBlockOfAnotherSidecar(t *testing.T) {
	folder := t.TempDir()
	m := start(folder, "shop", 1)
	m.saver.Save(t.Context())
	changeShared(m.path(), func(b []byte) []byte { return append(b, b[:len(b)/2]...) })
	m.put("flags/dark", "on")
	m.saver.Save(t.Context())
	start(folder, "shop", 2).wantKeys(t, "flags/dark")
}

func TestAfterAStopTheFirstBlockHasAllEntries(t *testing.T) {
	m := start(t.TempDir(), "shop", 1)
	m.saver.Save(t.Context())
	m.put("flags/dark", "on")
	m.saver.Save(t.Context())
	m.saver.SaveLast(t.Context())
	file, _ := os.ReadFile(m.path())
	if _, entries, err := readBlock(bytes.NewReader(file)); err != nil || len(entries) != 1 {
		t.Errorf("the first block has %v, %v", entries, err)
	}
}
