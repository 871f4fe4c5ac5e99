package buckets

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/atomicfile"
)

func wantFiles(t *testing.T, folder, want string) {
	t.Helper()
	files, _ := os.ReadDir(folder)
	var names []string
	for _, f := range files {
		names = append(names, f.Name())
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("the folder has %q, want %q", got, want)
	}
}

func TestAFileIsForeignIfBothItsKeyAndItsNameDiffer(t *testing.T) {
	type identity = func(*SaverConfig)
	for name, test := range map[string]struct {
		writer, reader       identity
		isRead, isReadInHome bool
	}{
		"the same":             {as("a", "old"), as("a", "old"), true, true},
		"a new name":           {as("a", "old"), as("b", "old"), true, true},
		"a new key":            {as("a", "old"), as("a", "new"), true, false},
		"a first key":          {as("a"), as("a", "new"), true, false},
		"still accepted":       {as("a", "old"), as("b", "new", "old"), true, true},
		"insecure twice":       {as("a"), as("b"), true, true},
		"another environment":  {as("a", "old"), as("b", "new"), false, false},
		"copied from insecure": {as("a"), as("b", "new"), false, false},
		"copied to insecure":   {as("a", "old"), as("b"), false, false},
	} {
		for isHome, want := range map[bool]bool{false: test.isRead, true: test.isReadInHome} {
			folder := t.TempDir()
			writer := start(folder, "shop", 1, test.writer)
			writer.put("flags/dark", "on")
			writer.saver.Save(t.Context())
			m := start(folder, "shop", 2, test.reader, func(cfg *SaverConfig) { cfg.NeedsSameKey = isHome })
			if isRead := m.Len() > 0; isRead != want || isRead == (len(m.saver.Unused()) > 0) {
				t.Errorf("%s, in the home %t: read %t, unused %v", name, isHome, isRead, m.saver.Unused())
			}
		}
	}
}

func TestAFileGetsTheFingerprintOfAKeyThatWasReplacedWhileTheNodeRan(t *testing.T) {
	folder := t.TempDir()
	m := start(folder, "shop", 1, as("a", "old"))
	m.put("flags/dark", "on")
	m.saver.Save(t.Context())
	as("a", "new")(&m.saver.cfg)
	m.saver.Save(t.Context())
	start(folder, "shop", 2, as("b", "new")).wantKeys(t, "flags/dark")
}

func TestClustersTakeTurnsInAFolder(t *testing.T) {
	folder := t.TempDir()
	for turn, want := range []string{"", "", "k/0", "k/1", "k/0 k/2"} {
		m := start(folder, []string{"shop", "mail"}[turn%2], byte(turn+1))
		m.wantKeys(t, want)
		m.put(fmt.Sprint("k/", turn), "on")
		m.saver.SaveLast(t.Context())
	}
	if files, _ := os.ReadDir(folder); len(files) != 2 {
		t.Errorf("the folder has %v, want one file for each cluster", files)
	}
}

// The sidecars are not connected, and save at the same moments.
func TestSidecarsThatShareAFolderLoseNothing(t *testing.T) {
	for _, clusters := range [][]string{{"shop", "shop"}, {"shop", "mail"}} {
		synctest.Test(t, func(t *testing.T) {
			folder := t.TempDir()
			var running sync.WaitGroup
			for i, cluster := range clusters {
				m := start(folder, cluster, byte(i+1))
				running.Go(func() {
					for n := range 10 {
						m.put(fmt.Sprintf("k/%d-%d", i, n), "on")
						m.saver.Save(t.Context())
						time.Sleep(saveEvery)
					}
					m.saver.SaveLast(t.Context())
				})
			}
			running.Wait()
			if files, _ := os.ReadDir(folder); len(files) > 2 {
				t.Errorf("%v: the folder has %v", clusters, files)
			}
			for i, cluster := range clusters {
				if got := start(folder, cluster, 9).keys(); strings.Count(got, fmt.Sprintf("k/%d-", i)) != 10 {
					t.Errorf("%v: %s has the keys %s", clusters, cluster, got)
				}
			}
		})
	}
}

// Otherwise one could replace the file between the other's read and write.
func TestASaveWaitsForThatOfAnotherSidecar(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it has no lock")
	}
	synctest.Test(t, func(t *testing.T) {
		folder, began := t.TempDir(), time.Now()
		m := start(folder, "shop", 1)
		time.AfterFunc(time.Second, atomicfile.LockDir(folder))
		m.saver.Save(t.Context())
		if waited := time.Since(began); waited < time.Second {
			t.Errorf("the save has waited %v", waited)
		}
	})
}

func TestASidecarOutsideOfAGroupLeavesItsEntriesAlone(t *testing.T) {
	folder := t.TempDir()
	inside, outside := start(folder, "shop", 1, inGroups("shop")), start(folder, "shop", 2)
	inside.put("carts@shop/ada", "milk")
	inside.saver.SaveLast(t.Context())
	outside.put("flags/dark", "on")
	outside.saver.SaveLast(t.Context())
	outside.wantKeys(t, "flags/dark")
	start(folder, "shop", 3, inGroups("shop")).wantKeys(t, "carts@shop/ada flags/dark")
}

// A sidecar of 0.16.0 shares the folder, and keeps saving its groups in the common file.
func TestTheGroupsInAFileOf0160MoveToFilesOfTheirOwn(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, fileName)
	saveAs0160(path, 0, "flags/dark", "carts@shop/ada", "inbox@mail/ada")
	m := start(folder, "shop", 2, inGroups("shop"))
	m.saver.Save(t.Context())
	saveAs0160(path, 0, "inbox@mail/bob")
	m.saver.SaveLast(t.Context())
	wantFiles(t, folder, "entries entries@mail entries@shop")
	start(folder, "shop", 3, inGroups("mail")).wantKeys(t, "flags/dark inbox@mail/ada inbox@mail/bob")
	start(folder, "shop", 4, inGroups("shop")).wantKeys(t, "carts@shop/ada flags/dark")
}

func TestAFileOf0160ThatWasSetAsideIsNeverRead(t *testing.T) {
	folder := t.TempDir()
	saveAs0160(filepath.Join(folder, unusedName), 0, "flags/dark")
	m := start(folder, "shop", 2)
	m.saver.Save(t.Context())
	m.wantKeys(t, "")
	wantFiles(t, folder, "entries entries.unused")
}

func TestAFileIsNotReplacedIfNoMoreCanBeSetAside(t *testing.T) {
	folder := t.TempDir()
	for i := range UnusedMax {
		name := strings.TrimSuffix(fmt.Sprint(unusedName, "-", i+1), "-1")
		if err := os.WriteFile(filepath.Join(folder, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	save(filepath.Join(folder, fileName), "shop")
	m := start(folder, "mail", 2)
	m.saver.Save(t.Context())
	if got := m.saver.Status().Error; !strings.Contains(got, "delete some") {
		t.Errorf("the error is %q", got)
	}
	start(folder, "shop", 3).wantKeys(t, "flags/dark")
}
