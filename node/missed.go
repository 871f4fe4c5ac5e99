package node

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/starlingmesh/starling/internal/base/atomicfile"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// A node that stops saves how many one-way requests its applications have missed. Its next process reports them.

// missedFile is the content of that file.
type missedFile struct {
	Format int               `json:"format"`
	Missed map[string]uint32 `json:"missed"` // by method
}

const (
	missedFormat = 1
	// missedBytesMax is more than the largest number of methods needs.
	missedBytesMax = 8 << 20
)

// besideMembers returns the path of a file that lies next to the members file. It is empty if that is.
func besideMembers(membersPath, ending string) string {
	if membersPath == "" {
		return ""
	}
	return strings.TrimSuffix(membersPath, "members") + ending
}

// saveJSON replaces a file next to the members file. At a first start, their directory may not exist yet.
func saveJSON(path string, content any) error {
	defer disk.Watch(path)()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(path, func(w io.Writer) error { return json.NewEncoder(w).Encode(content) })
}

// readMissed reads the file. It stays until the node runs, because the start can still fail.
func (n *Node) readMissed() map[string]uint32 {
	if n.missedPath == "" {
		return nil
	}
	var saved missedFile
	data, err := userfile.Read(n.missedPath, missedBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		n.hasMissed = true
		err = json.Unmarshal(data, &saved)
	}
	if err != nil {
		n.log.Warn("cannot read how many casts the last process has lost", "file", n.missedPath, "err", err)
	}
	return saved.Missed
}

// removeMissed removes the file, so that no number is reported twice.
func (n *Node) removeMissed() {
	if !n.hasMissed {
		return
	}
	if err := os.Remove(n.missedPath); err != nil {
		n.log.Warn("the next process will report the same lost casts again", "file", n.missedPath, "err", err)
	}
}

// saveMissed is called after the last application was disconnected.
func (n *Node) saveMissed() {
	missed, sent := n.calls.Missed()
	if sent > 0 {
		n.log.Warn("casts of this node were lost, because their targets had stopped or did not respond", "casts", sent)
	}
	if len(missed) == 0 {
		return
	}
	n.log.Warn("casts and abcasts did not reach the applications of this node", "by_method", missed)
	if n.missedPath == "" {
		return
	}
	err := saveJSON(n.missedPath, missedFile{Format: missedFormat, Missed: missed})
	if err != nil {
		n.log.Warn("cannot save their number for the next process", "file", n.missedPath, "err", err)
	}
}
