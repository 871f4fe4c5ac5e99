package client

import (
	"maps"
	"slices"
	"sync"
)

// loadKey has the *loadNeeds of a load in its context.
type loadKey struct{}

// loadNeeds has the loads for which one load waits, also those of other caches. A circle of them would wait forever.
type loadNeeds struct {
	mu    sync.Mutex
	calls map[*loadNeeds]int // how many calls wait for each
}

func (n *loadNeeds) count(other *loadNeeds, change int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.calls == nil {
		n.calls = map[*loadNeeds]int{}
	}
	n.calls[other] += change
	if n.calls[other] == 0 {
		delete(n.calls, other)
	}
}

// includes reports whether a load is the other one, or waits for it, however indirectly.
func (n *loadNeeds) includes(other *loadNeeds) bool {
	seen := map[*loadNeeds]bool{}
	for found := []*loadNeeds{n}; len(found) > 0; found = found[1:] {
		if next := found[0]; !seen[next] {
			seen[next] = true
			next.mu.Lock()
			found = slices.AppendSeq(found, maps.Keys(next.calls))
			next.mu.Unlock()
		}
	}
	return seen[other]
}
