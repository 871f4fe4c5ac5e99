package node

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/rpc/roll"
)

// The roll is stored in two files, so that the bytes written follow its changes and not its size. The first has all
// lines at one time, as one JSON value. The second has a line of JSON for each later save. When that has outgrown the
// first, and at an orderly stop, the node writes the first again and deletes the second.

// rollFile is the content of the first file.
type rollFile struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	// Keys has the fingerprints that the node accepted. Without any, Node identifies the writer.
	Keys []string `json:"keys,omitempty"`
	Node string   `json:"node"`

	SavedAt time.Time   `json:"saved_at"`
	Lines   []roll.Line `json:"lines"`
}

// rollChanges is one save in the second file.
type rollChanges struct {
	// Of is SavedAt of the first file. A sidecar that shares the folder, or one of the previous release, can replace
	// that file, and these changes are then void.
	Of    time.Time   `json:"of"`
	Lines []roll.Line `json:"lines"` // one without an ID is dropped
}

const (
	rollFormat        = 1
	rollBytesMax      = 64 << 20
	rollChangesEnding = ".changes"
)

// readRollFile returns the content of the first file, with the changes of the second.
func readRollFile(path string) (saved rollFile, err error) {
	data, err := userfile.Read(path, rollBytesMax)
	if err != nil {
		return saved, err
	}
	if err := json.Unmarshal(data, &saved); err != nil {
		return saved, err
	}
	if saved.Format != rollFormat {
		return saved, fmt.Errorf("unsupported format %d", saved.Format)
	}
	data, err = userfile.Read(path+rollChangesEnding, 2*rollBytesMax) // the last save can be as large as the first file
	if errors.Is(err, fs.ErrNotExist) {
		return saved, nil
	}
	if err != nil {
		return saved, err
	}
	return saved, saved.apply(data)
}

// apply takes the content of the second file.
func (f *rollFile) apply(data []byte) error {
	byName := make(map[string]roll.Line, len(f.Lines))
	for _, l := range f.Lines {
		byName[l.Name] = l
	}
	complete := data[:bytes.LastIndexByte(data, '\n')+1] // a kill can cut the last save
	for text := range bytes.Lines(complete) {
		var changes rollChanges
		if err := json.Unmarshal(text, &changes); err != nil {
			return fmt.Errorf("its changes are damaged: %w", err)
		}
		if !changes.Of.Equal(f.SavedAt) {
			continue
		}
		for _, l := range changes.Lines {
			byName[l.Name] = l
			if l.ID.IsZero() {
				delete(byName, l.Name)
			}
		}
	}
	f.Lines = slices.SortedFunc(maps.Values(byName), func(a, b roll.Line) int { return cmp.Compare(a.Name, b.Name) })
	return nil
}

// rollWriter writes both files.
type rollWriter struct {
	path string

	first       fs.FileInfo // of the first file as it was written; nil: the next save must write it
	savedAt     time.Time   // in that file
	changeBytes int64       // of the second file
}

// needsAll reports whether the next save must write the first file.
func (w *rollWriter) needsAll() bool {
	if w.first == nil || w.changeBytes > w.first.Size() {
		return true
	}
	present, err := disk.Stat(w.path)
	isOwn := err == nil && os.SameFile(present, w.first) && present.ModTime().Equal(w.first.ModTime())
	return !isOwn
}

// writeAll replaces both files. A roll without lines needs none.
func (w *rollWriter) writeAll(content *rollFile) (err error) {
	*w = rollWriter{path: w.path, savedAt: content.SavedAt}
	if len(content.Lines) == 0 {
		_ = os.Remove(w.path) // it may not exist
	} else if err := saveJSON(w.path, content); err != nil {
		return err
	}
	if err := os.Remove(w.path + rollChangesEnding); err == nil || errors.Is(err, fs.ErrNotExist) {
		w.first, _ = disk.Stat(w.path) // without it, the next save writes all again
	}
	return nil
}

// append adds a save to the second file.
func (w *rollWriter) append(lines []roll.Line) error {
	if len(lines) == 0 {
		return nil
	}
	defer disk.Watch(w.path)()
	text, _ := json.Marshal(rollChanges{Of: w.savedAt, Lines: lines}) //nolint:errchkjson // it has no value that can fail
	f, err := os.OpenFile(w.path+rollChangesEnding, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		_, err = f.Write(append(text, '\n'))
		err = cmp.Or(err, f.Sync(), f.Close())
	}
	w.changeBytes += int64(len(text))
	if err != nil {
		w.first = nil
	}
	return err
}
