package state

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/state/shared"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// WriteShared writes an entry that belongs to no node. A refused write has no effect.
func (s *State) WriteShared(now time.Time, w *protocol.WriteShared, out *protocol.Out) {
	if s.awaitLane(now, w, out) {
		return
	}
	refused := s.shared.Write(now, w)
	s.report(out)
	if refused == "" {
		s.noteUnsent(w.Key, w.Op == protocol.SharedRestore)
		s.noteWritten(w.Key)
		s.schedule(now, protocol.StateSize(w.Key, w.Value)+w.CountBytes(), out)
	}
	out.Add(protocol.StateWritten{Ref: w.Ref, Err: refused, Invalid: shared.IsInvalid(refused)})
}

// CopyShared adds all shared entries to a copy.
func (s *State) CopyShared(now time.Time, to *protocol.SharedCopied, out *protocol.Out) {
	s.shared.Wake(now)
	s.report(out)
	to.Entries = append(to.Entries, s.shared.All()...)
	to.Digest += s.shared.Digest()
}

// MergeShared merges shared entries that were copied earlier.
func (s *State) MergeShared(now time.Time, entries []protocol.SharedEntry, out *protocol.Out) {
	changed, full := s.mergeShared(now, s.self, entries, out)
	if full && !s.IsSyncing() { // a new node needs one response to find its cluster
		s.pull.notBefore = now.Add(s.cfg.FullFor)
	}
	s.report(out)
	if changed {
		s.sendDigests(true, out)
	}
}

// noteUnsent adds a key to the next update.
func (s *State) noteUnsent(key string, isRestored bool) {
	s.unsentShared[key] = s.unsentShared[key] || isRestored
}

// takeShared returns what this node has written since the last update.
func (s *State) takeShared() (written []protocol.SharedEntry) {
	for _, key := range slices.Sorted(maps.Keys(s.unsentShared)) {
		take := s.shared.Update
		if wasRestored := s.unsentShared[key]; wasRestored {
			take = s.shared.Copy
		}
		if e, exists := take(key); exists {
			written = append(written, e)
		}
	}
	clear(s.unsentShared)
	return written
}

// mergeShared handles shared entries of another node. It reports whether any was new, and whether there was no memory for one. A message has one
// copy of each entry, because to merge one can take milliseconds.
func (s *State) mergeShared(now time.Time, from peer.ID, entries []protocol.SharedEntry, out *protocol.Out) (changed, full bool) {
	merged := make(map[string]bool, len(entries))
	for i := range entries {
		ok, why := false, shared.WhyMalformed
		if key := entries[i].Key; protocol.GroupOfKey(key) != s.cfg.Group {
			why = WhyOtherGroup
		} else if !merged[key] {
			merged[key] = true
			ok, why = s.shared.Merge(now, &entries[i])
		}
		if why != "" {
			out.Add(protocol.Ignored{Why: why, Peer: from})
		}
		changed, full = changed || ok, full || why == shared.WhyFull
	}
	return changed, full
}
