package once

import (
	"iter"
	"slices"
)

// Window remembers which numbers of a sequence were seen. Numbers below its floor count as seen.
type Window struct {
	floor uint64
	seen  []span // ascending, with gaps between them, all at or above floor
}

// span is the numbers from..to, both included.
type span struct{ from, to uint64 }

// spansMax limits the memory of a window. If there are more spans, the floor rises.
const spansMax = 2048

// Has reports whether a number was seen.
func (w *Window) Has(n uint64) bool {
	_, ok := w.find(n)
	return ok || n < w.floor
}

// Add records that a number was seen.
func (w *Window) Add(n uint64) {
	i, ok := w.find(n)
	if ok || n < w.floor {
		return
	}
	joinsLeft := i > 0 && w.seen[i-1].to+1 == n
	joinsRight := i < len(w.seen) && w.seen[i].from == n+1
	switch {
	case joinsLeft && joinsRight:
		w.seen[i-1].to = w.seen[i].to
		w.seen = slices.Delete(w.seen, i, i+1)
	case joinsLeft:
		w.seen[i-1].to = n
	case joinsRight:
		w.seen[i].from = n
	default:
		w.seen = slices.Insert(w.seen, i, span{n, n})
	}
	if len(w.seen) > spansMax {
		w.Raise(w.seen[0].to + 1)
	}
}

// find returns the span that contains n, or the position where it would be.
func (w *Window) find(n uint64) (int, bool) {
	return slices.BinarySearchFunc(w.seen, n, func(s span, n uint64) int {
		switch {
		case s.to < n:
			return -1
		case s.from > n:
			return 1
		}
		return 0
	})
}

// Below returns the seen numbers from the floor up to floor-1 of the next Raise(floor).
func (w *Window) Below(floor uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, s := range w.seen {
			for n := s.from; n <= s.to; n++ {
				if n >= floor || !yield(n) {
					return
				}
			}
		}
	}
}

// Raise raises the floor. All numbers below it count as seen from now on.
func (w *Window) Raise(floor uint64) {
	if floor <= w.floor {
		return
	}
	w.floor = floor
	w.seen = slices.DeleteFunc(w.seen, func(s span) bool { return s.to < floor })
	if len(w.seen) > 0 {
		w.seen[0].from = max(w.seen[0].from, floor)
	}
}
