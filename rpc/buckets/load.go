package buckets

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/atomicfile"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// futureMax is how far in the future a file can be. The age of such a file is not known.
	futureMax = time.Hour
	// noKey is the fingerprint of a node with security.insecure.
	noKey = "none"
)

// A loading decides which files a node reads, and collects their entries. The package comment has the rules.
type loading struct {
	*Saver
	now     time.Time
	isStart bool
	entries [][]protocol.SharedEntry // to merge, by file

	commonBytes, groupBytes int // of the files that were read, see SaverConfig.Bytes

	resume    protocol.Resume
	offered   []oldFile // those in resume
	knewPeers bool      // see head.HadPeers
}

// load reads the files of some journals, and passes what is new in them to the overlay. It returns an error if one of
// them must not be replaced, because it has entries that are nowhere else.
func (s *Saver) load(journals []*journal, isStart bool) (err error) {
	l := &loading{Saver: s, now: time.Now(), isStart: isStart}
	l.resume.Origin.Began = protocol.Milliseconds(l.now)
	unused := s.findUnused() // before this node adds to them
	isDisplaced := false     // another sidecar may have set the file of this one aside
	for _, j := range journals {
		err = errors.Join(err, l.open(j))
		isDisplaced = isDisplaced || j.info == nil
	}
	if isStart || isDisplaced {
		for _, path := range unused {
			l.retry(path)
		}
	}
	if isStart { // no other goroutine has the Saver yet
		s.waiting = l.offered
		s.hadPeers = l.knewPeers
		s.mesh.Submit(l.resume)
	}
	for _, entries := range l.entries {
		s.mesh.Submit(protocol.MergeShared{Entries: entries})
	}
	return err
}

// open reads the file of a journal, or sets it aside.
func (l *loading) open(j *journal) error {
	info, why := disk.Stat(j.path)
	var c content
	if why == nil {
		c, why = readContent(j.path)
	}
	isReadable := why == nil
	if isReadable {
		why = l.study(&c)
	}
	if why == nil {
		why = l.take(j.path, &c, j.has)
	}
	if why == nil {
		j.content = c
		j.info = info
		j.mayAppend = j.mayAppend && c.bytes == info.Size() && c.Key != ""
		return nil
	}
	*j = journal{group: j.group, path: j.path}
	if errors.Is(why, fs.ErrNotExist) || (isReadable && !c.hasAny(isOfUser)) {
		return nil // it has nothing that an operator could restore
	}
	aside, err := l.setAside(j.path, why)
	if err == nil {
		l.keep(aside, &c, why)
	}
	return err
}

// keep reports a file that was set aside, unless the overlay may still accept it.
func (l *loading) keep(path string, c *content, why error) {
	if old, isOld := errors.AsType[tooOldError](why); isOld {
		why = l.offer(path, c, old)
	}
	if why != nil {
		l.noteUnused(path, why)
	}
}

// retry reads a file that was set aside, if it fits now.
func (l *loading) retry(path string) {
	file := readFileAt(path)
	if slices.ContainsFunc(l.merged, file.isSame) || l.isWaiting(path) {
		return
	}
	c, why := readContent(path)
	switch {
	case why != nil:
	case c.Key == "": // it can be from another environment
		why = errors.New("it does not show which key its node had, because an earlier release saved it")
	case c.hasAny(l.isOfOtherGroup):
		why = errors.New("it belongs to a group that is not in state.groups")
	default:
		why = l.study(&c)
	}
	if why == nil {
		why = l.take(path, &c, func(string, *protocol.SharedEntry) bool { return false })
	}
	if why != nil {
		if !isRestored(path) {
			l.keep(path, &c, why)
		}
		return
	}
	l.merged = append(l.merged, file)
	l.forgetUnused(path)
}

// study is judge for a file with this node's own past.
func (l *loading) study(c *content) error {
	why := l.judge(c)
	if _, isOld := errors.AsType[tooOldError](why); isOld || why == nil {
		l.learn(c, isOld)
	}
	return why
}

// judge returns why a file must not be merged.
func (l *loading) judge(c *content) error {
	date := c.Saved.Format(time.RFC3339)
	switch age := l.now.Sub(c.Saved); {
	case c.Cluster != l.cfg.Cluster:
		return fmt.Errorf("it belongs to the cluster %s", c.Cluster)
	case l.isForeign(&c.head):
		return fmt.Errorf("the node %s saved it with another key or CA, so it can be from another environment", c.Node)
	case age < -futureMax:
		const text = "it was saved on %s, which is in the future; the clock of this machine was wrong, or is wrong now"
		return fmt.Errorf(text, date)
	case age > l.cfg.ReadFor:
		return tooOldError{c.Saved, l.cfg.ReadFor}
	default:
		return nil
	}
}

// isForeign reports whether a file is from another environment with the same cluster name, as when a developer's folder
// is copied into the image for production. Another key alone does not show that, because an operator can replace a
// leaked key while all nodes are stopped. Nor does another name, because containers get a new one at each deployment.
func (s *Saver) isForeign(h *head) bool {
	hasOtherKey := h.Key != "" && !slices.Contains(s.keys(), h.Key)
	return hasOtherKey && (h.Node != s.cfg.Node || s.cfg.NeedsSameKey)
}

// take collects the entries of a file that the node does not have. It returns an error if the file must be kept,
// because the next one would lack some of them.
func (l *loading) take(path string, c *content, has func(string, *protocol.SharedEntry) bool) error {
	news := slices.DeleteFunc(c.list(), func(e protocol.SharedEntry) bool { return has(e.Key, &e) })
	if len(news) > 0 {
		l.entries = append(l.entries, news)
	}
	if err := l.moveOtherGroups(c); err != nil {
		return err
	}
	if err := l.reserve(c); err != nil {
		return err
	}
	if len(news) > 0 && l.digest == 0 { // later, sidecars that share the file would log each save of the others
		l.log.Info("read the saved settings and counters", "path", path, "saved", c.Saved, "entries", len(news))
	}
	return nil
}

// reserve counts the memory of a file's entries, unless they do not fit.
func (l *loading) reserve(c *content) error {
	common, groups := l.commonBytes, l.groupBytes
	for _, e := range c.entries { // any order: a sum
		if protocol.GroupOfKey(e.Key) == "" {
			common += e.Size()
		} else if !l.isOfOtherGroup(e) {
			groups += e.Size()
		}
	}
	if max(common, groups) > l.cfg.Bytes {
		return errors.New("only some of its entries fit into the memory; raise the memory limit of the sidecar")
	}
	l.commonBytes = common
	l.groupBytes = groups
	return nil
}

// moveOtherGroups moves the entries of each group that the node is not in to the file of that group. Only 0.16.0 saves
// them together with the others.
func (l *loading) moveOtherGroups(c *content) error {
	others := map[string]map[string]*protocol.SharedEntry{}
	for key, e := range c.entries { // any order: into maps
		if group := protocol.GroupOfKey(key); l.isOfOtherGroup(e) {
			if others[group] == nil {
				others[group] = map[string]*protocol.SharedEntry{}
			}
			others[group][key] = e
		}
	}
	for group, entries := range others { // any order: each has its own file
		if err := l.addTo(l.pathOf(group), content{head: l.head(c.Saved), entries: entries}); err != nil {
			const text = "it has entries of the group %s, which is not in state.groups, and they cannot be moved: %w"
			return fmt.Errorf(text, group, err)
		}
		l.log.Warn("saved entries belong to a group that is not in state.groups; "+
			"the sidecar reads them if you add the group again within three days", "group", group, "path", l.pathOf(group))
	}
	return nil
}

// addTo adds entries to a file that may exist. For a key that both have, the later copy stays.
func (l *loading) addTo(path string, later content) error {
	earlier, why := readContent(path)
	if why == nil {
		why = l.judge(&earlier)
	}
	switch {
	case why == nil:
		if earlier.Saved.After(later.Saved) {
			earlier, later = later, earlier
		}
		maps.Copy(earlier.entries, later.entries)
		later.entries = earlier.entries
	case !errors.Is(why, fs.ErrNotExist):
		aside, err := l.setAside(path, why)
		if err != nil {
			return err
		}
		l.noteUnused(aside, why)
	}
	entries := slices.Collect(maps.Values(later.entries)) // any order: a block has none
	return atomicfile.Replace(path, func(w io.Writer) error { return writeBlock(w, later.head, entries) })
}

func (s *Saver) isOfOtherGroup(e *protocol.SharedEntry) bool {
	group := protocol.GroupOfKey(e.Key)
	return group != "" && !slices.Contains(s.cfg.Groups, group)
}

func isOfUser(e *protocol.SharedEntry) bool { return !protocol.IsOwnKey(e.Key) }

func (c *content) hasAny(matches func(*protocol.SharedEntry) bool) bool {
	for _, e := range c.entries { // any order: any match
		if matches(e) {
			return true
		}
	}
	return false
}
