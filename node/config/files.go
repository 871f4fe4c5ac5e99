package config

import (
	"errors"
	"os"
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// Files are the files that a configuration was read from: the configuration file, and the files of its secrets.
type Files []fileState

type fileState struct {
	path string
	info os.FileInfo // from before it was read; nil if it was missing

	hasFailed bool // the file exists, but could not be read
	limit     int  // of that read, in bytes
}

// read reads a file and adds it to the list; "-" is standard input.
func (f *Files) read(path string, limit int) ([]byte, error) {
	if path == "-" {
		return userfile.ReadFrom("standard input", os.Stdin, limit)
	}
	info, _ := disk.Stat(path) // the read returns the error
	data, err := userfile.Read(path, limit)
	_, hasFailed := errors.AsType[*os.PathError](err)
	*f = append(*f, fileState{path: path, info: info, hasFailed: hasFailed && info != nil, limit: limit})
	return data, err
}

// settled is the age at which a changed file counts as completely written.
const settled = time.Second

// Changed reports whether a file has changed since it was read, or has become readable. A file that is just being
// written does not count yet.
func (f Files) Changed(now time.Time) bool {
	changed := false
	for _, file := range f {
		info, _ := disk.Stat(file.path) // nil if it is missing
		if info != nil {
			if age := now.Sub(info.ModTime()); age >= 0 && age < settled {
				return false
			}
		}
		changed = changed || !disk.IsUnchanged(info, file.info) || file.hasRecovered()
	}
	return changed
}

// hasRecovered tries a failed read again, because neither a new owner nor a repaired disk changes the file's time.
func (f fileState) hasRecovered() bool {
	if !f.hasFailed {
		return false
	}
	_, err := userfile.Read(f.path, f.limit)
	return err == nil
}
