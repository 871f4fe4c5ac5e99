package client

import "sync"

// queue passes values from the goroutine that reads the connection to another goroutine. push never blocks.
type queue[T any] struct {
	ready chan struct{} // capacity 1; has a value when there may be items

	mu    sync.Mutex // guards items
	items []T
}

func newQueue[T any]() queue[T] { return queue[T]{ready: make(chan struct{}, 1)} }

func (q *queue[T]) push(item T) {
	q.mu.Lock()
	q.items = append(q.items, item)
	q.mu.Unlock()
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// pop returns the oldest item. ok is false if the queue is empty.
func (q *queue[T]) pop() (item T, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.items) == 0 {
		return item, false
	}
	item = q.items[0]
	if q.items = q.items[1:]; len(q.items) == 0 {
		q.items = nil
	}
	return item, true
}

func (q *queue[T]) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// sum adds up a number of each item.
func (q *queue[T]) sum(number func(T) int) (total int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, item := range q.items {
		total += number(item)
	}
	return total
}
