// Package atomicfile replaces files so that a reader finds the old or the new content, never a part of it.
package atomicfile

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
)

// Replace replaces the file at path by the data that write produces. Only the user of this process can read the file.
func Replace(path string, write func(io.Writer) error) (err error) {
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
	return os.Rename(f.Name(), path)
}
