package buckets

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/internal/base/disk"
)

const (
	// unusedName begins the names of the files that were set aside. They stay until an operator deletes them.
	unusedName = fileName + ".unused"
	// unusedMax limits the files of earlier starts that are reported.
	unusedMax = 100
)

// An UnusedFile has saved entries that a sidecar could not use.
type UnusedFile struct{ Path, Why string }

// findUnused notes the files that earlier processes have set aside.
func (s *Saver) findUnused() {
	files, _ := os.ReadDir(s.cfg.Folder) // if this fails, so does the next write, which reports it
	for _, f := range files {
		if strings.HasPrefix(f.Name(), unusedName) && len(s.unused) < unusedMax {
			s.unused = append(s.unused, UnusedFile{filepath.Join(s.cfg.Folder, f.Name()), "an earlier start set it aside"})
		}
	}
}

// setAside renames a file so that the next save does not replace it, and returns its path.
func (s *Saver) setAside(path string, why error) string {
	if aside := s.unusedPath(); os.Rename(path, aside) == nil {
		path = aside
	}
	s.unused = append(s.unused, UnusedFile{path, why.Error()})
	return path
}

// unusedPath returns a path that does not exist.
func (s *Saver) unusedPath() string {
	first := filepath.Join(s.cfg.Folder, unusedName)
	path := first
	for i := 2; ; i++ {
		if _, err := os.Lstat(path); err != nil {
			return path
		}
		path = fmt.Sprintf("%s-%d", first, i)
	}
}

// Unused returns the unused files that have not been deleted. It waits only briefly for a slow disk.
func (s *Saver) Unused() []UnusedFile {
	if len(s.unused) == 0 {
		return nil
	}
	return s.undeleted.Get(0, func([]UnusedFile) []UnusedFile {
		return slices.DeleteFunc(slices.Clone(s.unused), func(f UnusedFile) bool {
			_, err := disk.Stat(f.Path)
			return errors.Is(err, fs.ErrNotExist)
		})
	})
}
