package buckets

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
)

const (
	// unusedName begins the names of the files that were set aside. They stay until a sidecar can use them, or an
	// operator deletes them.
	unusedName = fileName + ".unused"
	// UnusedMax limits these files in a folder. A sidecar that would have to set aside another one saves nothing.
	UnusedMax = 100
)

// An UnusedFile has saved entries that a sidecar could not use.
type UnusedFile struct {
	Path, Why string
	IsWaiting bool // it is old, and the node has not learned yet whether the cluster has run meanwhile
}

// A readFile is a file that was set aside, at the moment when a node read it.
type readFile struct {
	path string
	info fs.FileInfo
}

func readFileAt(path string) readFile {
	info, _ := disk.Stat(path) // reading reports the error
	return readFile{path, info}
}

func (f readFile) isSame(other readFile) bool {
	return f.path == other.path && disk.IsUnchanged(f.info, other.info)
}

// remove deletes the file, unless another sidecar has done that, and has used its name again.
func (f readFile) remove() {
	if f.isSame(readFileAt(f.path)) {
		_ = os.Remove(f.path) // to read it once more has no effect
	}
}

// findUnused returns the paths of the files that were set aside, the newest first.
func (s *Saver) findUnused() (paths []string) {
	files, _ := os.ReadDir(s.cfg.Folder) // if this fails, so does the next write, which reports it
	changed := map[string]time.Time{}
	for _, f := range files {
		info, err := f.Info()
		if err == nil && strings.HasPrefix(f.Name(), unusedName) && !strings.HasSuffix(f.Name(), ".tmp") {
			path := filepath.Join(s.cfg.Folder, f.Name())
			paths = append(paths, path)
			changed[path] = info.ModTime()
		}
	}
	slices.SortStableFunc(paths, func(a, b string) int { return changed[b].Compare(changed[a]) })
	return paths[:min(len(paths), UnusedMax)]
}

// setAside renames a file so that the next save does not replace it, and returns its new path.
func (s *Saver) setAside(path string, why error) (string, error) {
	aside, err := s.unusedPath()
	if err == nil {
		err = os.Rename(path, aside)
	}
	if err != nil {
		return "", fmt.Errorf("%s was not read (%w), and cannot be set aside: %w", path, why, err)
	}
	return aside, nil
}

// unusedPath returns a path that does not exist.
func (s *Saver) unusedPath() (string, error) {
	first := filepath.Join(s.cfg.Folder, unusedName)
	path := first
	for i := 2; i <= UnusedMax+1; i++ {
		if _, err := os.Lstat(path); err != nil {
			_ = os.Remove(markOf(path)) // it was for an earlier file with this name
			return path, nil            //nolint:nilerr // any other error makes the write fail too
		}
		path = fmt.Sprintf("%s-%d", first, i)
	}
	return "", fmt.Errorf("the folder has %d files whose names begin with %s; delete some", UnusedMax, unusedName)
}

// noteUnused reports a file, and logs it if it is new.
func (s *Saver) noteUnused(path string, why error) {
	file := UnusedFile{Path: path, Why: why.Error()}
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := slices.IndexFunc(s.unused, func(f UnusedFile) bool { return f.Path == file.Path }); at >= 0 {
		s.unused[at] = file
		return
	}
	s.unused = append(s.unused, file)
	s.log.Warn("did not read the saved settings and counters; if they are missing, run starling state restore",
		"path", file.Path, "why", file.Why)
}

func (s *Saver) forgetUnused(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unused = slices.DeleteFunc(s.unused, func(f UnusedFile) bool { return f.Path == path })
}

// Unused returns the unused files that were neither deleted nor restored. It waits only briefly for a slow disk.
func (s *Saver) Unused() []UnusedFile {
	s.mu.Lock()
	unused := slices.Clone(s.unused)
	for _, f := range s.waiting {
		why := "it was saved on " + f.saved.Format(time.RFC3339) + ", and waits until this node reaches another one"
		unused = append(unused, UnusedFile{Path: f.path, Why: why, IsWaiting: true})
	}
	s.mu.Unlock()
	if len(unused) == 0 {
		return nil
	}
	return s.undeleted.Get(0, func([]UnusedFile) []UnusedFile {
		return slices.DeleteFunc(unused, func(f UnusedFile) bool {
			_, err := disk.Stat(f.Path)
			return errors.Is(err, fs.ErrNotExist) || isRestored(f.Path)
		})
	})
}

// MarkRestored leaves a mark next to a file that was set aside, so that no sidecar suggests its restore again. The file
// keeps its name, because the operator may still need it. Any other file gets no mark.
func MarkRestored(path string) {
	if !strings.HasPrefix(filepath.Base(path), unusedName) {
		return
	}
	// It fails for a copy in a read-only directory, where no sidecar looks. O_EXCL follows no symbolic link.
	if f, err := os.OpenFile(markOf(path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
		_ = f.Close() // nothing was written
	}
}

func markOf(path string) string {
	return filepath.Join(filepath.Dir(path), "restored-"+filepath.Base(path))
}

func isRestored(path string) bool {
	_, err := disk.Stat(markOf(path))
	return err == nil
}
