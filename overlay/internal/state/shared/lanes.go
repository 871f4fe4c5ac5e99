package shared

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The lower 16 bits of a count's stamps can have a mark. Nodes that know no lanes treat them as a part of the time.
const (
	startedMark   = 0x4000 // with a generation: its holder has begun the count; additions use lower numbers
	sealedMark    = 0x8000 // with a generation: the count is final, and the holder of this generation can continue it
	generationMax = 0x3fff
)

// movesMax is the number of lanes whose last move a node remembers, to ignore a message that arrives twice.
const movesMax = 4096

// lanes has the lanes that this process holds. The package comment explains them.
type lanes struct {
	own        protocol.Lane
	hasOwn     bool              // the process has chosen own for its additions
	counting   map[string]uint64 // by key: when the count in own started that this process has added to
	spare      []protocol.Lane   // the newest is the last
	moves      map[peer.ID]uint64
	sealedSeen bool // a process has left, so a spare lane can exist
}

// marked returns the first stamp with a mark in a later millisecond.
func marked(stamp uint64, mark uint16) uint64 { return (stamp>>16+1)<<16 | uint64(mark) }

// unmarked returns the first stamp from this one on that has no mark.
func unmarked(stamp uint64) uint64 {
	if uint16(stamp) >= startedMark {
		return marked(stamp, 1)
	}
	return stamp
}

// canContinue reports whether this process may change a count. It must have the last state of the count, and no other process may change it.
// A count that has been idle stays as it is, because other copies may combine it soon.
func (s *Store) canContinue(key string, c *count) bool {
	own := &s.lanes.own
	if c.Writer != own.Writer || s.isIdle(c) {
		return false
	}
	return c.Started == s.lanes.counting[key] || own.Generation > 0 && uint16(c.Changed) == sealedMark|own.Generation
}

func (s *Store) isIdle(c *count) bool { return stampAfter(c.Changed, s.cfg.idleAfter()) < s.now }

// newCount returns a count without additions. No earlier holder of the lane has used its start.
func (s *Store) newCount(stamp uint64) count {
	if own := &s.lanes.own; own.Generation > 0 {
		stamp = marked(stamp, startedMark|own.Generation)
	}
	return count{Writer: s.lanes.own.Writer, Started: stamp, Changed: stamp}
}

// chooseLane must be called before an addition.
func (s *Store) chooseLane(key string) {
	if l := &s.lanes; !l.hasOwn {
		if l.own, l.hasOwn = s.takeSpare(key); !l.hasOwn {
			l.own, l.hasOwn = protocol.Lane{Writer: s.self}, true
		}
	}
}

// takeSpare removes a spare lane. It prefers one with a count for a key, because a new process usually counts what its predecessor has counted.
func (s *Store) takeSpare(key string) (lane protocol.Lane, ok bool) {
	spare := s.lanes.spare
	if len(spare) == 0 {
		return lane, false
	}
	best := len(spare) - 1
	if e := s.get(key); e != nil {
		for i := range spare {
			if _, has := slices.BinarySearchFunc(e.Counts, spare[i].Writer, func(c count, id peer.ID) int { return c.Writer.Compare(id) }); has {
				best = i
			}
		}
	}
	lane = spare[best]
	s.lanes.spare = slices.Delete(spare, best, best+1)
	return lane, true
}

// NeedsLane reports whether the process should ask the other nodes for a lane before its first addition.
func (s *Store) NeedsLane() bool {
	return !s.lanes.hasOwn && len(s.lanes.spare) == 0 && s.lanes.sealedSeen
}

// GrantLane gives a spare lane to a node that wants to add to a key. The caller must send it at most once.
func (s *Store) GrantLane(to peer.ID, key string) (lane protocol.Lane, ok bool) {
	lane, ok = s.takeSpare(key)
	lane.To, lane.Moves = to, lane.Moves+1
	return lane, ok
}

// AcceptLane takes a lane if it was sent to this process.
func (s *Store) AcceptLane(lane protocol.Lane) {
	l := &s.lanes
	if lane.To != s.self || lane.Writer.IsZero() || lane.Generation == 0 || lane.Generation > generationMax || lane.Moves <= l.moves[lane.Writer] {
		return
	}
	if len(l.moves) == movesMax {
		clear(l.moves)
	}
	l.moves[lane.Writer] = lane.Moves
	if l.spare = append(l.spare, lane); len(l.spare) == protocol.MaxLanes { // one more must fit into the message
		l.spare = slices.Delete(l.spare, 0, 1)
	}
}

// ReleaseLanes seals the counts of this process, and gives all its lanes to another one. The caller must send the updates of the keys, and the
// lanes at most once.
func (s *Store) ReleaseLanes(now time.Time, to peer.ID) (released []protocol.Lane, keys []string) {
	s.Wake(now)
	l := &s.lanes
	if l.hasOwn && l.own.Generation < generationMax {
		if keys = s.seal(); len(keys) > 0 {
			l.spare = append(l.spare, protocol.Lane{Writer: l.own.Writer, Generation: l.own.Generation + 1, Moves: l.own.Moves})
		}
	}
	released, l.spare, l.hasOwn = l.spare, nil, false
	clear(l.counting)
	for i := range released {
		released[i].To, released[i].Moves = to, released[i].Moves+1
	}
	return released, keys
}

// seal marks each count that this process could continue for the next generation. It hardly changes their age.
func (s *Store) seal() (keys []string) {
	for b := range s.buckets {
		for _, key := range slices.Sorted(maps.Keys(s.buckets[b].entries)) {
			old := s.buckets[b].entries[key]
			i := slices.IndexFunc(old.Counts, func(c count) bool { return s.canContinue(key, &c) })
			if i < 0 || isOver(old.CounterEnds(), s.now) {
				continue
			}
			e := *old
			e.Counts = slices.Clone(e.Counts)
			e.Counts[i].Changed = marked(e.Counts[i].Changed, sealedMark|(s.lanes.own.Generation+1))
			s.set(old, e)
			keys = append(keys, key)
		}
	}
	return keys
}

// noteSeals looks for sealed counts in an entry of another node.
func (s *Store) noteSeals(e *entry) {
	s.lanes.sealedSeen = s.lanes.sealedSeen || slices.ContainsFunc(e.Counts, func(c count) bool { return c.Changed&sealedMark != 0 && !s.isIdle(&c) })
}

// noteCounts forgets the count of this process if the entry no longer has it. A copy that returns from another node could be an older one.
func (s *Store) noteCounts(e *entry) {
	if started, ok := s.lanes.counting[e.Key]; ok {
		if _, has := slices.BinarySearchFunc(e.Counts, count{Writer: s.lanes.own.Writer, Started: started}, compareCounts); !has {
			delete(s.lanes.counting, e.Key)
		}
	}
}
