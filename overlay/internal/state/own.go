package state

import (
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Reasons for which Put refuses an entry, for the application.
const (
	RefusedKey   = "the key is empty, longer than 255 bytes or not valid UTF-8"
	RefusedValue = "the value is larger than 64 KiB"
	RefusedOwner = "this node has reached the limit for its own entries; delete some of them"
	RefusedTotal = "the entries of all nodes together have reached the limit of this node; delete some of them"
)

// Put writes an entry of this node. It returns the reason if it refuses the entry, which then has no effect.
func (s *State) Put(now time.Time, key, value string, out *protocol.Out) (refused string) {
	switch {
	case key == "" || len(key) > protocol.MaxName || !utf8.ValidString(key):
		return RefusedKey
	case len(value) > protocol.MaxStateValue:
		return RefusedValue
	}
	if old, exists := s.own.entries[key]; exists && old.value == value {
		return ""
	}
	grows := protocol.StateSize(key, value) - s.own.sizeAt(key)
	if s.own.bytes+grows > s.cfg.OwnerBytes {
		return RefusedOwner
	}
	if !s.fits(s.own, grows) {
		return RefusedTotal
	}
	s.hashes.remove(s.own.entries[key].version)
	s.set(s.own, key, entry{value: value})
	s.changed(now, key, protocol.StateSize(key, value), out)
	return ""
}

// Delete deletes an entry of this node. It reports whether there was one.
func (s *State) Delete(now time.Time, key string, out *protocol.Out) bool {
	if _, exists := s.own.entries[key]; !exists {
		return false
	}
	s.hashes.remove(s.own.entries[key].version)
	s.remove(s.own, key)
	s.changed(now, key, protocol.StateSize(key, ""), out)
	return true
}

// SetIncarnation sets the incarnation of this node. A new one means that other nodes had this node as down. They show its
// entries again when they have received an update with it.
func (s *State) SetIncarnation(now time.Time, incarnation uint64) {
	if incarnation != s.incarnation && s.own.Version > 0 {
		s.sendAt = now
	}
	s.incarnation = incarnation
}

func (s *State) changed(now time.Time, key string, size int, out *protocol.Out) {
	s.report(out)
	s.unsent[key] = struct{}{}
	s.schedule(now, size, out)
}

// pauseFull is the product of writes and members from which an update is followed by the whole of Config.GatherFor.
const pauseFull = 32

// pause returns how long the next update waits after one with some writes. Each member checks the signature of each
// update, so the pause grows with the cluster. It also grows with the writes, so that a burst soon shares updates.
// Single writes in a small cluster are further apart than their pauses, and never wait.
func (s *State) pause(writes int) time.Duration {
	return s.cfg.GatherFor * time.Duration(min(writes*s.living, pauseFull)) / pauseFull
}

// schedule schedules an update after a change.
func (s *State) schedule(now time.Time, size int, out *protocol.Out) {
	s.unsentBytes += size
	s.unsentWrites++
	if s.sendAt.IsZero() {
		s.sendAt = deadline.Later(now, s.pauseEnds)
	}
	if s.unsentBytes >= s.cfg.UpdateBytes {
		s.publish(now, out)
	}
}

// publish sends an update with all changes since the last one.
func (s *State) publish(now time.Time, out *protocol.Out) {
	u := protocol.StateUpdate{Incarnation: s.incarnation, After: s.own.Version, Shared: s.takeShared()}
	u.Version = u.After
	s.takeLanes(&u)
	for _, key := range slices.Sorted(maps.Keys(s.unsent)) {
		e, exists := s.own.entries[key]
		if !exists {
			u.Delete = append(u.Delete, key)
			continue
		}
		u.Version++
		e.version = u.Version
		s.own.entries[key] = e
		u.Put = append(u.Put, protocol.StateEntry{Key: key, Value: e.value, Version: e.version})
	}
	s.hashes.add(u.Put)
	if len(s.unsent) > 0 || s.own.Version > 0 && s.own.Incarnation != s.incarnation {
		u.Version++ // an update without entries has a version too
		u.Entries = s.hashes.sum()
		head := u.Head()
		s.cfg.Sign(head.In(s.cfg.Group))
		u.Proof = head.Proof
		s.advance(s.own, head)
	}
	clear(s.unsent)
	s.pauseEnds, s.sendAt = now.Add(s.pause(s.unsentWrites)), time.Time{}
	s.unsentBytes, s.unsentWrites = 0, 0
	out.Add(protocol.PublishState{Update: u})
}
