package once

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestWindowRemembersWhatItHasSeen(t *testing.T) {
	var w Window
	for _, n := range []uint64{5, 3, 4, 9, 1, 2} {
		if w.Has(n) {
			t.Fatalf("%d counts as seen before it was added", n)
		}
		w.Add(n)
	}
	if len(w.seen) != 2 {
		t.Fatalf("%d spans, want 1-5 and 9", len(w.seen))
	}
	if got := slices.Collect(w.Below(4)); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("seen below 4: %v", got)
	}
	w.Raise(4)
	for n := range uint64(12) {
		if want := n <= 5 || n == 9; w.Has(n) != want {
			t.Errorf("Has(%d) = %v", n, !want)
		}
	}
}

// A window gives the same answers as a set of all numbers that were ever added.
func TestWindowIsASet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Uint64Range(0, 10).Draw(t, "floor")
		w, floor, set, returned := Window{floor: start}, start, map[uint64]bool{}, map[uint64]bool{}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			n := rapid.Uint64Range(0, 60).Draw(t, "n")
			if rapid.IntRange(0, 5).Draw(t, "raise") == 0 {
				for k := range w.Below(n) {
					if !set[k] || returned[k] || k >= n || k < start {
						t.Fatalf("Below(%d) returns %d", n, k)
					}
					returned[k] = true
				}
				w.Raise(n)
				floor = max(floor, n)
				for k := range set {
					if k < floor && k >= start && !returned[k] {
						t.Fatalf("Below(%d) does not return %d", n, k)
					}
				}
			} else {
				if n >= floor {
					set[n] = true
				}
				w.Add(n)
			}
			for k := range uint64(62) {
				if want := k < floor || set[k]; w.Has(k) != want {
					t.Fatalf("Has(%d) = %v", k, !want)
				}
			}
		}
	})
}

func TestWindowIsLimitedAndForgetsNothing(t *testing.T) {
	w := Window{floor: 1}
	for n := uint64(1); n < 10*spansMax; n += 2 {
		w.Add(n)
	}
	if len(w.seen) > spansMax {
		t.Errorf("%d spans", len(w.seen))
	}
	for n := uint64(1); n < 10*spansMax; n += 2 {
		if !w.Has(n) {
			t.Fatalf("%d is forgotten", n)
		}
	}
	if w.Has(10 * spansMax) {
		t.Error("the next number counts as seen")
	}
}

func TestSequenceKnowsItsLowestOpenNumber(t *testing.T) {
	s := Sequence{last: 10}
	a, b, c := s.Next(), s.Next(), s.Next()
	s.Close(b)
	s.Close(b)
	if a != 11 || s.Oldest() != a || s.Open() != 2 {
		t.Errorf("after %d the lowest open number is %d, and %d are open", a, s.Oldest(), s.Open())
	}
	s.Close(a)
	if s.Oldest() != c {
		t.Errorf("the lowest open number is %d, want %d", s.Oldest(), c)
	}
	s.Close(c)
	if s.Oldest() != c+1 {
		t.Error("if none is open, the next number is the lowest")
	}
}

func TestSequencesOfTargetsAreLimited(t *testing.T) {
	s := NewSequences(20)
	for range 3 {
		for i := range 60 {
			to := s.To(peer.ID{byte(i)})
			to.Close(to.Next())
		}
	}
	if len(s.to) > 20 {
		t.Errorf("%d sequences, want at most 20", len(s.to))
	}
}

func TestWindowsOfSilentCallersAreDroppedFirst(t *testing.T) {
	now := time.Unix(1000, 0)
	c := NewCallers(3)
	window := func(caller byte, began time.Time) *Caller {
		return c.Window(now, protocol.CallID{Caller: peer.ID{caller}}, 1, began)
	}
	busy := window(1, now)
	busy.Open = 1
	for caller := byte(2); caller < 10; caller++ {
		now = now.Add(time.Second)
		if window(caller, now) == nil {
			t.Fatalf("there is no window for caller %d", caller)
		}
	}
	if window(1, now) != busy || c.Len() > 3 {
		t.Errorf("%d windows; the one with an open call was dropped: %v", c.Len(), window(1, now) != busy)
	}
	if window(2, time.Unix(1001, 0)) != nil {
		t.Error("a call is accepted that a dropped window may have seen")
	}
	now = now.Add(time.Second)
	if window(2, now) == nil || len(c.loads) > 3 {
		t.Errorf("a new call of a dropped caller is not accepted, or %d callers are remembered", len(c.loads))
	}
}

// A node that has seen the next numbers of a caller has not seen those of its next series.
func TestANewSeriesHasAWindowOfItsOwn(t *testing.T) {
	now, c, s := time.Unix(1000, 0), NewCallers(10), Sequence{}
	id := protocol.CallID{Caller: peer.ID{1}, Seq: s.Next()}
	c.Window(now, id, 1, now).Raise(1 << 39)
	s.Renew(now, id.Seq)
	renewed := s
	s.Renew(now.Add(1), id.Seq) // a number of the first series
	if s.last != renewed.last || s.Next() == id.Seq {
		t.Errorf("the next number is %d after %d", s.last, renewed.last)
	}
	next := protocol.CallID{Caller: id.Caller, Seq: s.last}
	if w := c.Window(now, next, s.Oldest(), now); w.Has(next.Seq) {
		t.Error("the first number of a new series is not accepted")
	}
}

// A search takes milliseconds, and a hostile node could cause one with each call.
func TestWindowsAreDroppedAtMostOncePerSecond(t *testing.T) {
	callers := NewCallers(1)
	for i, want := range []bool{true, true, false, true} {
		now := time.Unix(1000, 0).Add(time.Duration(i) * time.Second / 2)
		id := protocol.CallID{Caller: peer.ID{byte(i)}, Seq: 1}
		if got := callers.Window(now, id, 1, now) != nil; got != want {
			t.Errorf("caller %d gets a window: %t, want %t", i, got, want)
		}
	}
	if len(callers.loads) != 1 {
		t.Errorf("%d loads remain, want that of the last caller", len(callers.loads))
	}
}

func TestConsecutiveNumbersNeedOneSpan(t *testing.T) {
	var w Window
	for _, n := range []uint64{5, 6, 4} {
		w.Add(n)
	}
	if len(w.seen) != 1 {
		t.Errorf("spans %v, want one", w.seen)
	}
}
