// Package eventqueue has the event queue of a discrete-event simulation.
package eventqueue

import (
	"container/heap"
	"time"
)

// Queue holds functions that run at a simulated time. Functions with the same time run in the
// order in which they were added. The zero Queue is empty and ready to use.
type Queue struct {
	events events
	added  uint64
}

type event struct {
	at  time.Time
	seq uint64
	run func()
}

// Add adds a function that runs at the given time.
func (q *Queue) Add(at time.Time, run func()) {
	q.added++
	heap.Push(&q.events, event{at, q.added, run})
}

// Next returns the time of the first event, or zero if the queue is empty.
func (q *Queue) Next() time.Time {
	if len(q.events) == 0 {
		return time.Time{}
	}
	return q.events[0].at
}

// Run runs all events up to the time end. It sets clock to the time of each event, and then to
// end.
func (q *Queue) Run(clock *time.Time, end time.Time) {
	for len(q.events) > 0 && !q.events[0].at.After(end) {
		*clock = q.events[0].at
		q.Pop()()
	}
	*clock = end
}

// Pop removes the first event and returns its function. It panics if the queue is empty.
func (q *Queue) Pop() func() {
	e, _ := heap.Pop(&q.events).(event)
	return e.run
}

// events implements heap.Interface.
type events []event

func (e events) Len() int      { return len(e) }
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e events) Less(i, j int) bool {
	return e[i].at.Before(e[j].at) || e[i].at.Equal(e[j].at) && e[i].seq < e[j].seq
}

func (e *events) Push(x any) {
	added, _ := x.(event)
	*e = append(*e, added)
}

func (e *events) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	(*e)[last] = event{}
	*e = (*e)[:last]
	return x
}
