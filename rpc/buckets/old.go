package buckets

import (
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// How a node offers its old files to the overlay, which knows whether the cluster has run meanwhile.

// An oldFile was set aside until the overlay has decided about it.
type oldFile struct {
	readFile
	saved time.Time
}

// A tooOldError is the reason for which a node does not merge a file by itself.
type tooOldError struct {
	saved   time.Time
	readFor time.Duration
}

func (e tooOldError) Error() string {
	const text = "it was saved on %s, and after %v entries could return that were deleted since"
	return fmt.Sprintf(text, e.saved.Format(time.RFC3339), e.readFor)
}

// learn notes what a file of this cluster shows about its past.
func (l *loading) learn(c *content, isOld bool) {
	origin := protocol.Origin{Began: c.Began, Newest: c.Newest}
	if isOld {
		// A node that ran without entries in a young cluster has forgotten nothing. It may have been the first to start
		// after a long stop, and have given up. Its date must not make the files of all others look stale.
		wasYoung := c.Began > 0 && c.Saved.Before(time.UnixMilli(int64(c.Began)).Add(l.cfg.ReadFor))
		if !wasYoung || c.hasAny(isOfUser) {
			origin.Newest = protocol.Milliseconds(c.Saved)
		}
		origin.Began = protocol.Milliseconds(l.now)
	}
	l.resume.Origin = l.resume.Origin.Join(origin)
	l.knewPeers = l.knewPeers || c.HadPeers
}

// offer adds an old file that was set aside to those about which the overlay decides. It returns why it does not.
func (l *loading) offer(path string, c *content, why tooOldError) error {
	if !l.isStart || c.Key == "" { // a file of 0.16.0 can be an old copy from another environment
		return why
	}
	if err := l.reserve(c); err != nil {
		return err
	}
	l.resume.Old = append(l.resume.Old, protocol.OldFile{Saved: c.Saved, Entries: c.list()})
	l.offered = append(l.offered, oldFile{readFileAt(path), c.Saved})
	return nil
}

// Waits reports whether the node has not decided about its old files, and whether it has ever had peers.
func (s *Saver) Waits() (isWaiting, hadPeers bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiting) > 0, s.hadPeers
}

// HandleResumed processes the decision of the overlay about the old files. It does not block.
func (s *Saver) HandleResumed(out protocol.Resumed) {
	s.mu.Lock()
	waiting := s.waiting
	s.waiting = nil
	for i, file := range waiting {
		if out.IsMerged[i] {
			s.accepted = append(s.accepted, file.readFile)
		}
	}
	s.mu.Unlock()
	for i, file := range waiting {
		if out.IsMerged[i] {
			s.log.Info("read the saved settings and counters after a long stop", "path", file.path, "saved", file.saved)
			s.forgetUnused(file.path)
		} else {
			s.noteUnused(file.path, tooOldError{file.saved, s.cfg.ReadFor})
		}
	}
	s.SaveSoon()
}

// takeAccepted returns the old files whose entries the overlay has merged since the last call.
func (s *Saver) takeAccepted() []readFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	accepted := s.accepted
	s.accepted = nil
	return accepted
}

func (s *Saver) isWaiting(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.waiting, func(f oldFile) bool { return f.path == path })
}
