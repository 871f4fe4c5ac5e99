package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
)

// WaitingMax is the number of rolling calls of one method and selection that wait for their turn. Further ones get
// status 429.
const WaitingMax = 100

// turns lets rolling calls of one method and selection run one after another. Otherwise each would take its own batch
// of instances out of service. It is for callers that cannot wait for one call before they send the next.
type turns struct {
	mu sync.Mutex
	// queues has a channel for each call, in the order of arrival. That of the first call is closed.
	queues map[string][]chan struct{}
}

func (c *call) takesTurns(r *http.Request) bool {
	return c.GetRolling() != nil && (c.async || isWebhook(r))
}

// hasWaiting reports whether a call waits behind the running one of a queue.
func (t *turns) hasWaiting(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queues[key]) > 1
}

// join adds a call to its queue. The channel is closed when the call may begin, and only then may the caller call
// leave. If the queue is full, both are nil.
func (t *turns) join(c *call) (turn <-chan struct{}, leave func()) {
	key := queueOf(c)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queues[key]) > WaitingMax {
		return nil, nil
	}
	own := make(chan struct{})
	if len(t.queues[key]) == 0 {
		close(own)
	}
	t.queues[key] = append(t.queues[key], own)
	return own, func() { t.next(key) }
}

// next removes the first call of a queue, and lets the second one begin.
func (t *turns) next(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rest := t.queues[key][1:]
	if len(rest) == 0 {
		delete(t.queues, key)
		return
	}
	t.queues[key] = rest
	close(rest[0])
}

// queueOf returns the same text for calls of one method to the same instances. Package fmt sorts the keys of a map.
func queueOf(c *call) string {
	t := c.GetTargets()
	nodes := slices.Compact(slices.Sorted(slices.Values(t.GetNodes())))
	return fmt.Sprintf("%q", []any{
		c.GetMethod(), nodes, t.GetTags(), t.GetLabels(), t.GetWorkload(), t.GetZone(), t.GetGroup(), t.GetHandler(),
	})
}
