// Package explore is a model checker. It visits all states that a small cluster can reach, with every order of messages and
// every moment of a fault. The nodes run the code of production.
//
// The search is breadth first. It does not copy states: it repeats the moves from the beginning. Two states are equal if the
// hashes of everything that influences their future are equal.
package explore

import (
	"fmt"
	"slices"
	"strings"
)

// World is a few nodes and the messages in transit between them. It must be deterministic.
type World interface {
	// Moves returns what can happen now. The order depends only on the state.
	Moves() []Move
	// Dump writes everything that influences the future.
	Dump(d *Dump)
	// Check returns an error if the state violates an invariant.
	Check() error
	// End is called in states without moves. It can simulate more time, and returns an error if the nodes do not reach the
	// expected state. The world is not used after that.
	End() error
}

// Move is one event. Name returns a description for error messages.
type Move struct {
	Name func() string
	Do   func()
}

// Report has the numbers of a search.
type Report struct {
	States     int
	Moves      int  // also those that led to known states
	Ends       int  // number of states without moves
	Depth      int  // the maximum number of moves to a state
	IsComplete bool // all states were visited
}

func (r Report) String() string {
	states := "all"
	if !r.IsComplete {
		states = "not all"
	}
	return fmt.Sprintf("%d states (%s), %d moves, %d ends, depth %d", r.States, states, r.Moves, r.Ends, r.Depth)
}

// Failure is a violation of an invariant, with the shortest path to it.
type Failure struct {
	Path []string
	Err  error
}

func (f *Failure) Error() string {
	var text strings.Builder
	text.WriteString(f.Err.Error())
	for i, name := range f.Path {
		fmt.Fprintf(&text, "\n  %2d %s", i+1, name)
	}
	return text.String()
}

// Search visits the states that can follow from begin(), up to a limit; 0: all. It returns a Failure for the first violation of an
// invariant or panic.
func Search(begin func() World, limit int) (Report, error) {
	s := search{begin: begin, limit: limit, seen: map[Sum]struct{}{}, report: Report{IsComplete: true}}
	err := s.visit(-1, 0)
	for i := 0; i < len(s.steps) && err == nil; i++ {
		for m := range s.steps[i].moves {
			if err = s.visit(int32(i), m); err != nil {
				break
			}
		}
	}
	s.report.States = len(s.steps)
	return s.report, err
}

// search is a running search.
type search struct {
	begin  func() World
	limit  int
	seen   map[Sum]struct{}
	steps  []step // one for each state
	path   []uint16
	report Report
}

// step is the move that led to a state.
type step struct {
	before int32 // index of the previous state; -1: this is the first state
	move   uint16
	moves  uint16 // number of moves in the state
}

// visit repeats the path to a state, performs one more move, and adds the new state if it is unknown.
func (s *search) visit(before int32, move uint16) error {
	s.path = s.path[:0]
	if before >= 0 {
		s.report.Moves++
		s.path = append(s.path, move)
		for i := before; s.steps[i].before >= 0; i = s.steps[i].before {
			s.path = append(s.path, s.steps[i].move)
		}
		slices.Reverse(s.path)
	}
	w := s.begin()
	err := withoutPanic(func() error {
		for _, m := range s.path {
			w.Moves()[m].Do()
		}
		return w.Check()
	})
	if err != nil {
		return s.failure(err)
	}
	sum := SumOf(w)
	if _, known := s.seen[sum]; known {
		return nil
	}
	if s.limit > 0 && len(s.steps) >= s.limit {
		s.report.IsComplete = false
		return nil
	}
	moves := len(w.Moves())
	s.seen[sum] = struct{}{}
	s.steps = append(s.steps, step{before, move, uint16(moves)})
	s.report.Depth = max(s.report.Depth, len(s.path))
	if moves > 0 {
		return nil
	}
	s.report.Ends++
	if err := withoutPanic(w.End); err != nil {
		return s.failure(fmt.Errorf("at the end: %w", err))
	}
	return nil
}

// failure repeats the path to collect the names of its moves.
func (s *search) failure(err error) error {
	f := &Failure{Err: err}
	w := s.begin()
	_ = withoutPanic(func() error {
		for _, m := range s.path {
			move := w.Moves()[m]
			f.Path = append(f.Path, move.Name())
			move.Do()
		}
		return nil
	})
	return f
}

// withoutPanic returns panics as errors.
func withoutPanic(do func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return do()
}
