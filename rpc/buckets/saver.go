package buckets

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/atomicfile"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	fileName = "entries"
	// saveEvery is the time between two files. If all nodes crash at once, the changes since the last file are lost.
	saveEvery = 10 * time.Second
	// renewEvery is the time after which a file is written again although the entries are the same, because its age decides whether it is read.
	renewEvery = time.Hour
	// futureMax is how far in the future a file can be. The age of such a file is not known.
	futureMax = time.Hour
)

// SaverMesh is the part of the overlay that the package uses.
type SaverMesh interface {
	// Submit gives a CopyShared or MergeShared to the event loop and returns immediately.
	Submit(in protocol.Input)
}

// SaverConfig configures a Saver.
type SaverConfig struct {
	Folder  string   // empty: nothing is saved
	Cluster string   // a file of another cluster is not read
	Groups  []string // the state groups of the node
	Bytes   int      // the size of the entries without a group that the node accepts, and that of the entries of all its groups
	// ReadFor is the maximum age of a file that is read. It must not be longer than the time for which nodes remember deletions.
	ReadFor time.Duration
}

// Saver writes and reads the file of one node.
type Saver struct {
	cfg    SaverConfig
	mesh   SaverMesh
	log    *slog.Logger
	copied chan protocol.SharedCopied
	urgent chan struct{} // see SaveSoon; capacity 1

	readCommon, readGroups int // bytes of the entries that were read, see Config.Bytes

	unused    []UnusedFile              // set by NewSaver, never changed
	undeleted disk.Reread[[]UnusedFile] // those of them that still exist

	saving  sync.Mutex // held while the file is written; guards digest, savedAt and merged
	digest  uint64     // of the entries in the file
	savedAt time.Time
	merged  []string // files of groups that were read, and are not needed after the next save

	mu     sync.Mutex // guards status
	status SaverStatus
}

// SaverStatus has what an operator should know.
type SaverStatus struct {
	Folder string // empty: nothing is saved
	Error  string // why the last file could not be written; empty: it was written
}

// NewSaver passes the entries in the file to mesh, and returns a Saver that does nothing until Run or Save is called.
func NewSaver(cfg SaverConfig, mesh SaverMesh, log *slog.Logger) *Saver {
	s := &Saver{cfg: cfg, mesh: mesh, log: log, copied: make(chan protocol.SharedCopied, 1), status: SaverStatus{Folder: cfg.Folder}}
	s.urgent = make(chan struct{}, 1)
	if cfg.Folder != "" {
		s.removeParts()
		s.findUnused()
		s.read(s.path(), time.Now())
		for _, group := range cfg.Groups {
			if path := s.groupPath(group); s.read(path, time.Now()) {
				s.merged = append(s.merged, path)
			}
		}
	}
	return s
}

func (s *Saver) path() string { return filepath.Join(s.cfg.Folder, fileName) }

// groupPath returns the path of the file for a group that the node has left.
func (s *Saver) groupPath(group string) string { return s.path() + "@" + group }

// read passes the entries in a file to the overlay, and reports whether it did. It renames a file that cannot be used.
func (s *Saver) read(path string, now time.Time) bool {
	saved, err := ReadFile(path)
	switch age := now.Sub(saved.At); {
	case errors.Is(err, fs.ErrNotExist):
		return false
	case err != nil:
	case len(saved.Entries) == 0:
		return false
	case !slices.ContainsFunc(saved.Entries, isOfUser) && (saved.Cluster != s.cfg.Cluster || age.Abs() > s.cfg.ReadFor):
		return false // it has nothing that an operator could restore
	case saved.Cluster != s.cfg.Cluster:
		err = fmt.Errorf("it belongs to the cluster %s", saved.Cluster)
	case age < -futureMax:
		err = fmt.Errorf("it was saved on %s, which is in the future; the clock of this machine was wrong, or is wrong now", saved.At.Format(time.RFC3339))
	case age > s.cfg.ReadFor:
		err = fmt.Errorf("it was saved on %s, and after %v entries could return that were deleted since", saved.At.Format(time.RFC3339), s.cfg.ReadFor)
	default:
		if err = s.merge(saved.At, saved.Entries); err == nil {
			s.log.Info("read the saved settings and counters", "path", path, "saved", saved.At, "entries", len(saved.Entries))
			return true
		}
	}
	path = s.setAside(path, err)
	s.log.Warn("did not read the saved settings and counters; if all nodes were stopped, restore them with starling state restore",
		"path", path, "why", err)
	return false
}

// merge passes saved entries to the overlay. It returns an error if the file must be kept, because the next one would lack some of them.
func (s *Saver) merge(at time.Time, entries []protocol.SharedEntry) error {
	others := map[string][]*protocol.SharedEntry{}
	for i := range entries {
		switch group := protocol.GroupOfKey(entries[i].Key); {
		case group == "":
			s.readCommon += entries[i].Size()
		case slices.Contains(s.cfg.Groups, group):
			s.readGroups += entries[i].Size()
		default:
			others[group] = append(others[group], &entries[i])
		}
	}
	s.mesh.Submit(protocol.MergeShared{Entries: entries})
	for group, list := range others {
		path := s.groupPath(group)
		if err := atomicfile.Replace(path, func(w io.Writer) error { return writeFile(w, head{format, s.cfg.Cluster, at}, list) }); err != nil {
			return fmt.Errorf("it has entries of the group %s, which is not in state.groups, and they cannot be saved separately: %w", group, err)
		}
		s.log.Warn("saved entries belong to a group that is not in state.groups; the sidecar reads them if you add the group again within three days", "group", group, "path", path)
	}
	if max(s.readCommon, s.readGroups) > s.cfg.Bytes {
		return errors.New("only some of its entries fit into the memory; raise the memory limit of the sidecar")
	}
	return nil
}

func isOfUser(e protocol.SharedEntry) bool { return !protocol.IsOwnKey(e.Key) }

// removeParts removes the incomplete files of processes that were killed. Another sidecar can use the same folder, and write one now.
func (s *Saver) removeParts() {
	parts, _ := filepath.Glob(s.path() + "[.@]*.tmp") // the pattern is valid
	for _, part := range parts {
		if info, err := os.Stat(part); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.Remove(part) // if this fails, so does the next write, which reports it
		}
	}
}

// Run saves the entries when they have changed, until ctx ends.
func (s *Saver) Run(ctx context.Context) error {
	tick := time.Tick(saveEvery)
	for {
		select {
		case <-tick:
			s.Save(ctx)
		case <-s.urgent:
			s.Save(ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

// SaveSoon makes Run save the entries without waiting for its next turn. It does not block.
func (s *Saver) SaveSoon() {
	idle.Wake(s.urgent) // a save that has not begun yet has this change too
}

// Save saves the entries if they have changed. The event loop of the overlay must run, or ctx must end.
func (s *Saver) Save(ctx context.Context) {
	if s.cfg.Folder == "" {
		return
	}
	s.saving.Lock()
	defer s.saving.Unlock()
	now := time.Now().Round(0) // without the monotonic clock, so that a corrected clock renews the date in the file
	s.mesh.Submit(protocol.CopyShared{})
	var all protocol.SharedCopied
	select {
	case all = <-s.copied:
	case <-ctx.Done():
		return
	}
	if all.Digest == s.digest && now.Sub(s.savedAt).Abs() < renewEvery {
		return
	}
	defer disk.Watch(s.path())()
	err := os.MkdirAll(s.cfg.Folder, 0o700)
	if err == nil {
		err = atomicfile.Replace(s.path(), func(w io.Writer) error { return writeFile(w, head{format, s.cfg.Cluster, now}, all.Entries) })
	}
	if err == nil {
		s.digest, s.savedAt = all.Digest, now
		for _, path := range s.merged {
			_ = os.Remove(path) // to read it once more has no effect
		}
		s.merged = nil
	}
	s.report(err)
}

// Handle processes the response of the overlay to Save. It does not block.
func (s *Saver) Handle(out protocol.SharedCopied) {
	select {
	case s.copied <- out:
	default: // Save has ended early, and the next one takes the older copy
	}
}

// report records whether the file was written, and logs a change.
func (s *Saver) report(err error) {
	s.mu.Lock()
	before := s.status.Error
	s.status.Error = ""
	if err != nil {
		s.status.Error = err.Error()
	}
	s.mu.Unlock()
	switch {
	case err != nil && before == "":
		s.log.Warn("cannot save settings and counters; if all nodes stop, their latest changes are lost", "folder", s.cfg.Folder, "why", err)
	case err == nil && before != "":
		s.log.Info("settings and counters can be saved again", "folder", s.cfg.Folder)
	}
}

// Status returns what an operator should know.
func (s *Saver) Status() SaverStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}
