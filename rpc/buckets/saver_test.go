package buckets

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// mesh is an overlay with only one node.
type mesh struct {
	*overlaytest.SharedStore
	saver *Saver
}

func (m *mesh) Submit(in protocol.Input) {
	switch in := in.(type) {
	case protocol.CopyShared:
		m.saver.Handle(protocol.SharedCopied{Entries: m.All(), Digest: m.Digest()})
	case protocol.MergeShared:
		for i := range in.Entries {
			m.Merge(time.Now(), &in.Entries[i])
		}
	}
}

// start starts a node that uses a folder.
func start(folder, cluster string, id byte) *mesh {
	m := &mesh{SharedStore: overlaytest.NewSharedStore(overlaytest.SharedDefaults(), peer.ID{id})}
	m.saver = NewSaver(SaverConfig{Folder: folder, Cluster: cluster, Bytes: overlaytest.SharedDefaults().Bytes, ReadFor: overlaytest.SharedDefaults().RememberFor}, m, slog.New(slog.DiscardHandler))
	return m
}

func (m *mesh) put(key, value string) {
	m.Write(time.Now(), &protocol.WriteShared{Key: key, Value: value})
}

func TestEntriesSurviveWhenAllNodesStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := filepath.Join(t.TempDir(), "new")
		a, b := start(filepath.Join(folder, "a"), "shop", 1), start(filepath.Join(folder, "b"), "shop", 2)
		a.put("flags/dark", strings.Repeat("on", 30_000))
		a.put("flags/old", "on")
		a.Write(time.Now(), &protocol.WriteShared{Key: "visits/today", Op: protocol.SharedAdd, Add: 3})
		for _, e := range a.All() {
			b.Merge(time.Now(), e)
		}
		ctx, cancel := context.WithCancel(t.Context())
		go a.saver.Run(ctx)
		time.Sleep(saveEvery + time.Second)
		cancel()
		b.Write(time.Now(), &protocol.WriteShared{Key: "flags/old", Op: protocol.SharedDelete}) // a has crashed
		b.saver.Save(t.Context())

		time.Sleep(2 * 24 * time.Hour)
		a, b = start(filepath.Join(folder, "a"), "shop", 3), start(filepath.Join(folder, "b"), "shop", 4)
		if a.Len() != 3 || len(a.saver.Unused()) > 0 {
			t.Fatalf("%d entries after the start: %+v", a.Len(), a.saver.Status())
		}
		for _, e := range b.All() {
			a.Merge(time.Now(), e)
		}
		if a.Digest() != b.Digest() {
			t.Error("a deleted entry has returned")
		}
	})
}

func TestAFileThatIsNotReadStaysUnderAnotherName(t *testing.T) {
	for name, test := range map[string]struct {
		change func(path string)
		wait   time.Duration
		why    string
	}{
		"old":                 {func(string) {}, 73 * time.Hour, "entries could return that were deleted since"},
		"from the future":     {func(string) {}, -2 * time.Hour, "in the future"},
		"of another cluster":  {func(path string) { _ = os.Remove(path); save(path, "other") }, 0, "it belongs to the cluster other"},
		"with a changed byte": {func(path string) { changeShared(path, func(b []byte) []byte { b[len(b)/2]++; return b }) }, 0, "damaged"},
		"too short":           {func(path string) { changeShared(path, func(b []byte) []byte { return b[:len(b)-9] }) }, 0, "damaged"},
		"empty":               {func(path string) { changeShared(path, func([]byte) []byte { return nil }) }, 0, "damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				folder := t.TempDir()
				path := filepath.Join(folder, fileName)
				if test.wait < 0 {
					time.Sleep(-test.wait)
				}
				save(path, "shop")
				test.change(path)
				if test.wait > 0 {
					time.Sleep(test.wait)
				}
				m := &mesh{SharedStore: overlaytest.NewSharedStore(overlaytest.SharedDefaults(), peer.ID{9})}
				m.saver = &Saver{cfg: SaverConfig{Folder: folder, Cluster: "shop", ReadFor: 72 * time.Hour}, mesh: m, log: slog.New(slog.DiscardHandler)}
				now := time.Now()
				if test.wait < 0 {
					now = now.Add(test.wait)
				}
				m.saver.read(m.saver.path(), now)
				st := m.saver.Unused()[0]
				if m.Len() > 0 || st.Path != path+".unused" || !strings.Contains(st.Why, test.why) {
					t.Errorf("%d entries, %+v", m.Len(), st)
				}
				if _, err := os.Stat(st.Path); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The cluster has another name by mistake for two starts.
func TestAnUnusedFileIsNeverReplaced(t *testing.T) {
	folder := t.TempDir()
	save(filepath.Join(folder, fileName), "shop")
	typo := start(folder, "shpo", 2)
	typo.saver.Save(t.Context())
	start(folder, "shop", 3) // the file of the wrong cluster is empty
	typo = start(folder, "shpo", 4)
	typo.put("flags/dark", "off")
	typo.saver.Save(t.Context())
	last := start(folder, "shop", 5)
	if got := last.saver.unused[1].Path; got != filepath.Join(folder, "entries.unused-2") {
		t.Errorf("the second unused file is %q", got)
	}
	if saved, err := ReadFile(filepath.Join(folder, "entries.unused")); err != nil || saved.Cluster != "shop" || len(saved.Entries) != 1 {
		t.Errorf("the first unused file has %+v, %v", saved, err)
	}
}

func save(path, cluster string) {
	m := start(filepath.Dir(path), cluster, 1)
	m.put("flags/dark", "on")
	m.saver.Save(context.Background())
}

func changeShared(path string, f func([]byte) []byte) {
	b, _ := os.ReadFile(path)
	_ = os.WriteFile(path, f(b), 0o600)
}

func TestAFolderThatCannotBeWrittenIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := filepath.Join(t.TempDir(), "state")
		if err := os.WriteFile(folder, nil, 0o600); err != nil { // a file, and no folder
			t.Fatal(err)
		}
		m := start(folder, "shop", 1)
		m.put("a/b", "1")
		m.saver.Save(t.Context())
		if got := m.saver.Status().Error; !strings.Contains(got, "not a directory") {
			t.Errorf("the error is %q", got)
		}
		_ = os.Remove(folder)
		m.saver.Save(t.Context())
		if got := m.saver.Status().Error; got != "" {
			t.Errorf("the error is still %q", got)
		}
	})
}

// The age of the file decides whether it is read after a restart. So it must be current although nothing has changed.
func TestAnUnchangedFileIsWrittenOncePerHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := start(t.TempDir(), "shop", 1)
		m.put("a/b", "1")
		m.saver.Save(t.Context())
		first, err := ReadFile(m.saver.path())
		if err != nil {
			t.Fatal(err)
		}
		for _, test := range []struct{ wait, want time.Duration }{{time.Minute, 0}, {time.Hour, time.Hour + time.Minute}} {
			time.Sleep(test.wait)
			m.saver.Save(t.Context())
			if now, err := ReadFile(m.saver.path()); err != nil || now.At.Sub(first.At) != test.want || !reflect.DeepEqual(now.Entries, first.Entries) {
				t.Errorf("%v later, the file is from %v, %v", test.wait, now.At.Sub(first.At), err)
			}
		}
	})
}

func FuzzAnyFileIsReadOrRejected(f *testing.F) {
	var b bytes.Buffer
	m := start("", "shop", 1)
	m.put("a/b", "1")
	if err := writeFile(&b, head{Format: format, Cluster: "shop"}, m.All()); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) { _, _ = read(bytes.NewReader(b)) })
}

func TestAFileThatDoesNotFitIntoTheMemoryIsKept(t *testing.T) {
	for _, key := range []string{"flags/large", "carts@shop/large"} {
		folder := t.TempDir()
		before := start(folder, "c", 1)
		before.put(key, strings.Repeat("x", 10_000))
		before.saver.Save(t.Context())

		small := overlaytest.SharedConfig{RememberFor: time.Hour, Bytes: 1000}
		m := &mesh{SharedStore: overlaytest.NewSharedStore(small, peer.ID{2})}
		m.saver = NewSaver(SaverConfig{Folder: folder, Cluster: "c", Groups: []string{"shop"}, Bytes: small.MergedBytes(), ReadFor: time.Hour}, m, slog.New(slog.DiscardHandler))
		m.saver.Save(t.Context())
		if kept, err := ReadFile(m.saver.unused[0].Path); err != nil || len(kept.Entries) != 1 {
			t.Errorf("%s is lost: %v", key, err)
		}
	}
}

// The age of the file decides whether it is read. The monotonic clock does not notice a correction of the other one.
func TestTheFileGetsANewDateAfterTheClockWasCorrected(t *testing.T) {
	for _, wrongBy := range []time.Duration{-50 * 365 * 24 * time.Hour, 2 * time.Hour} {
		m := start(t.TempDir(), "c", 1)
		m.put("k", "v")
		m.saver.Save(t.Context())
		if at := m.saver.savedAt; at.String() != at.Round(0).String() {
			t.Errorf("the date %v is compared by the monotonic clock", at)
		}
		wrong := m.saver.savedAt.Add(wrongBy)
		m.saver.savedAt = wrong
		m.saver.Save(t.Context())
		if m.saver.savedAt.Equal(wrong) {
			t.Errorf("a date that was wrong by %v was kept", wrongBy)
		}
	}
}
