// Package atomicfile replaces files so that a reader finds the old or the new content, never a part of it.
package atomicfile

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
)

// Replace replaces the file at path by the data that write produces. Only the user of this process can read the file.
// When Replace returns nil, the new content survives a loss of power.
func Replace(path string, write func(io.Writer) error) (err error) {
	defer disk.Watch(path)()
	removeParts(path)
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}()
	err = cmp.Or(write(f), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// removeParts removes the incomplete files that killed processes have left of a path. It spares recent ones, because
// another process may be writing them.
func removeParts(path string) {
	dir, name := filepath.Dir(path), filepath.Base(path)
	files, _ := os.ReadDir(dir) // if the directory is unusable, the write reports it
	for _, f := range files {
		if rest, ok := strings.CutPrefix(f.Name(), name); !ok || !partSuffix.MatchString(rest) {
			continue
		}
		if info, err := f.Info(); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.Remove(filepath.Join(dir, f.Name())) // likewise
		}
	}
}

var partSuffix = regexp.MustCompile(`^\.\d+\.tmp$`)

// syncDir writes the names in a directory to the disk. Until then, a loss of power can undo a rename.
func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // nothing was written
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil // some file systems cannot sync a directory
	}
	return err
}
