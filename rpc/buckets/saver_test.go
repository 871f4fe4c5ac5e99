package buckets

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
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
	saver  *Saver
	groups []string
	resume protocol.Resume
}

func (m *mesh) Submit(in protocol.Input) {
	switch in := in.(type) {
	case protocol.CopyShared:
		m.saver.Handle(protocol.SharedCopied{Entries: m.All(), Digest: m.Digest(), Origin: m.resume.Origin})
	case protocol.Resume:
		m.resume = in
	case protocol.MergeShared:
		for i := range in.Entries {
			if group := protocol.GroupOfKey(in.Entries[i].Key); group == "" || slices.Contains(m.groups, group) {
				m.Merge(time.Now(), &in.Entries[i])
			}
		}
	}
}

// start starts a node that uses a folder.
func start(folder, cluster string, id byte, changes ...func(*SaverConfig)) *mesh {
	limits := overlaytest.SharedDefaults()
	cfg := SaverConfig{Folder: folder, Cluster: cluster, Bytes: limits.Bytes, ReadFor: limits.RememberFor}
	as("a", "key")(&cfg)
	for _, change := range changes {
		change(&cfg)
	}
	m := &mesh{SharedStore: overlaytest.NewSharedStore(limits, peer.ID{id}), groups: cfg.Groups}
	m.saver = NewSaver(cfg, m, slog.New(slog.DiscardHandler))
	return m
}

// as gives a node a name and fingerprints.
func as(name string, keys ...string) func(*SaverConfig) {
	return func(cfg *SaverConfig) {
		cfg.Node = name
		cfg.Fingerprints = func() []string { return keys }
	}
}

func inGroups(groups ...string) func(*SaverConfig) {
	return func(cfg *SaverConfig) { cfg.Groups = groups }
}

// keys returns the keys that have a value or a sum, sorted and with spaces between them.
func (m *mesh) keys() string {
	var keys []string
	for _, e := range m.All() {
		if policyOf(e) != "" {
			keys = append(keys, e.Key)
		}
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func (m *mesh) wantKeys(t *testing.T, want string) {
	t.Helper()
	if got := m.keys(); got != want {
		t.Errorf("the node has the keys %q, want %q; unused files: %v", got, want, m.saver.Unused())
	}
}

func (m *mesh) path() string { return m.saver.pathOf("") }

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
		"old":                 {func(string) {}, 73 * time.Hour, "waits until this node reaches another one"},
		"old, and of 0.16.0":  {func(path string) { saveAs0160(path, 0, "flags/dark") }, 73 * time.Hour, "could return"},
		"from the future":     {func(path string) { saveAs0160(path, 2*time.Hour, "flags/dark") }, 0, "in the future"},
		"of another cluster":  {func(path string) { _ = os.Remove(path); save(path, "other") }, 0, "it belongs to the cluster other"},
		"with a changed byte": {func(path string) { changeShared(path, func(b []byte) []byte { b[len(b)/2]++; return b }) }, 0, "damaged"},
		"too short":           {func(path string) { changeShared(path, func(b []byte) []byte { return b[:len(b)-9] }) }, 0, "damaged"},
		"empty":               {func(path string) { changeShared(path, func([]byte) []byte { return nil }) }, 0, "damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				folder := t.TempDir()
				path := filepath.Join(folder, fileName)
				save(path, "shop")
				test.change(path)
				time.Sleep(test.wait)
				m := start(folder, "shop", 9)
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

// saveAs0160 writes a file without a fingerprint, which is dated some time from now.
func saveAs0160(path string, after time.Duration, keys ...string) {
	m := start("", "shop", 1)
	for _, key := range keys {
		m.put(key, "on")
	}
	var b bytes.Buffer
	_ = writeBlock(&b, head{Format: format, Cluster: "shop", Saved: time.Now().Add(after)}, m.All())
	_ = os.WriteFile(path, b.Bytes(), 0o600)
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
		first, err := ReadFile(m.path())
		if err != nil {
			t.Fatal(err)
		}
		for _, test := range []struct{ wait, want time.Duration }{{time.Minute, 0}, {time.Hour, time.Hour + time.Minute}} {
			time.Sleep(test.wait)
			m.saver.Save(t.Context())
			now, err := ReadFile(m.path())
			if err != nil || now.At.Sub(first.At) != test.want || !reflect.DeepEqual(now.Entries, first.Entries) {
				t.Errorf("%v later, the file is from %v, %v", test.wait, now.At.Sub(first.At), err)
			}
		}
	})
}

func FuzzAnyFileIsReadOrRejected(f *testing.F) {
	var b bytes.Buffer
	m := start("", "shop", 1)
	m.put("a/b", "1")
	if err := writeBlock(&b, head{Format: format, Cluster: "shop"}, m.All()); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) { _, _ = read(bytes.NewReader(b)) })
}

func TestAFileThatDoesNotFitIntoTheMemoryIsKept(t *testing.T) {
	for _, key := range []string{"flags/large", "carts@shop/large"} {
		folder := t.TempDir()
		before := start(folder, "c", 1, inGroups("shop"))
		before.put(key, strings.Repeat("x", 10_000))
		before.saver.Save(t.Context())

		m := start(folder, "c", 2, inGroups("shop"), func(cfg *SaverConfig) { cfg.Bytes = 1000 })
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
		if at := m.saver.journals[0].Saved; at.String() != at.Round(0).String() {
			t.Errorf("the date %v is compared by the monotonic clock", at)
		}
		wrong := m.saver.journals[0].Saved.Add(wrongBy)
		m.saver.journals[0].Saved = wrong
		m.saver.Save(t.Context())
		if m.saver.journals[0].Saved.Equal(wrong) {
			t.Errorf("a date that was wrong by %v was kept", wrongBy)
		}
	}
}
