package load

import (
	"context"
	"sync"
	"time"
)

// Members has the names of the nodes that a system reports as running.
type Members struct {
	mu      sync.Mutex // guards the fields below
	names   map[string]bool
	changed time.Time // when their number last changed
}

// Set records a report about a node.
func (m *Members) Set(name string, isUp bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.names[name] == isUp {
		return
	}
	m.changed = time.Now()
	if m.names == nil {
		m.names = map[string]bool{}
	}
	if isUp {
		m.names[name] = true
	} else {
		delete(m.names, name)
	}
}

// await waits until exactly count nodes run, and returns since when.
func (m *Members) await(ctx context.Context, count int) (Result, error) {
	for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		m.mu.Lock()
		r := Result{Count: len(m.names), Last: m.changed.UnixNano()}
		m.mu.Unlock()
		if r.Count == count {
			return r, nil
		}
	}
	return Result{}, ctx.Err()
}
