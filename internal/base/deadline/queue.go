package deadline

import (
	"container/heap"
	"time"
)

// Timer is one deadline in a Queue. Set Owner before the first use. A zero Timer is
// not in a queue.
type Timer[T any] struct {
	Owner T
	at    time.Time
	place int // in the queue, counted from 1; 0: not in a queue
}

// Queue holds timers and returns them in the order of their deadlines. The zero Queue
// is empty and ready to use. It is not safe for concurrent use.
type Queue[T any] struct{ timers timers[T] }

// Len returns the number of timers in the queue.
func (q *Queue[T]) Len() int { return len(q.timers) }

// First returns the earliest deadline, or zero if the queue is empty.
func (q *Queue[T]) First() time.Time {
	if len(q.timers) == 0 {
		return time.Time{}
	}
	return q.timers[0].at
}

// Peek returns the timer with the earliest deadline, or nil if the queue is empty.
func (q *Queue[T]) Peek() *Timer[T] {
	if len(q.timers) == 0 {
		return nil
	}
	return q.timers[0]
}

// Due removes and returns the first timer whose deadline has passed, or nil.
func (q *Queue[T]) Due(now time.Time) *Timer[T] {
	if !Due(now, q.First()) {
		return nil
	}
	first := q.timers[0]
	heap.Pop(&q.timers)
	return first
}

// Set changes the deadline of a timer, and adds it to the queue if necessary. A zero
// deadline removes it.
func (q *Queue[T]) Set(t *Timer[T], at time.Time) {
	switch {
	case at.IsZero() && t.place > 0:
		heap.Remove(&q.timers, t.place-1)
	case at.IsZero():
	case t.place == 0:
		t.at = at
		heap.Push(&q.timers, t)
	case !t.at.Equal(at):
		t.at = at
		heap.Fix(&q.timers, t.place-1)
	}
}

// timers implements heap.Interface.
type timers[T any] []*Timer[T]

func (s timers[T]) Len() int           { return len(s) }
func (s timers[T]) Less(i, j int) bool { return s[i].at.Before(s[j].at) }

func (s timers[T]) Swap(i, j int) {
	s[i], s[j] = s[j], s[i]
	s[i].place, s[j].place = i+1, j+1
}

func (s *timers[T]) Push(x any) {
	t, _ := x.(*Timer[T])
	*s = append(*s, t)
	t.place = len(*s)
}

func (s *timers[T]) Pop() any {
	last := len(*s) - 1
	t := (*s)[last]
	(*s)[last] = nil
	*s = (*s)[:last]
	t.place = 0
	return t
}
