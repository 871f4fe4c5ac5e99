package once

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Sequence returns consecutive numbers, beginning with 1, and knows the lowest one that is open. The zero Sequence is
// ready to use.
type Sequence struct {
	last uint64
	open []uint64 // ascending
}

// Next returns the next number. It is open until Close.
func (s *Sequence) Next() uint64 {
	s.last++
	s.open = append(s.open, s.last)
	return s.last
}

// Close closes a number.
func (s *Sequence) Close(n uint64) {
	if i, ok := slices.BinarySearch(s.open, n); ok {
		s.open = slices.Delete(s.open, i, i+1)
	}
}

// Renew begins a new series, because a node ignores a number of the present one as if it had seen it.
func (s *Sequence) Renew(now time.Time, ignored uint64) {
	if protocol.SeriesOf(ignored) == protocol.SeriesOf(s.last) {
		*s = Sequence{last: protocol.NewSeries(now)}
	}
}

// Oldest returns the lowest open number, or the next number if none is open.
func (s *Sequence) Oldest() uint64 {
	if len(s.open) > 0 {
		return s.open[0]
	}
	return s.last + 1
}

// Open returns how many numbers are open.
func (s *Sequence) Open() int { return len(s.open) }

// Sequences has a sequence for each target of calls to single nodes.
type Sequences struct {
	max int
	to  map[peer.ID]*Sequence
	min uint64 // new sequences begin above it
}

// NewSequences returns an empty set. If it has more than max sequences, it drops those without an open number. A sequence
// that is needed again begins above all dropped numbers, so no number is used twice.
func NewSequences(max int) *Sequences { return &Sequences{max: max, to: map[peer.ID]*Sequence{}} }

// InSeries makes the sequences begin in another series than 0, and returns s.
func (s *Sequences) InSeries(series uint64) *Sequences {
	s.min = series * (protocol.EndOfSeries(0) + 1)
	return s
}

// To returns the sequence of a target.
func (s *Sequences) To(id peer.ID) *Sequence {
	if one := s.to[id]; one != nil {
		return one
	}
	if len(s.to) >= s.max {
		for id, one := range s.to { // any order: all that are idle go
			if one.Open() == 0 {
				s.min = max(s.min, one.last)
				delete(s.to, id)
			}
		}
	}
	one := &Sequence{last: s.min}
	s.to[id] = one
	return one
}
