package dns

import (
	"maps"
	"sync"
)

// memory has the last records for each query of a round. They stand in for a query that fails, so that the other
// names remain a complete list. Its methods are safe for concurrent use.
type memory struct {
	mu              sync.Mutex
	before, present map[lookup]answer // of the last round, and of this one
	isFresh         bool              // a server has returned records in this round
}

type lookup struct {
	name string
	kind kind
}

// begin begins a round. It forgets the queries that the last one has not made.
func (m *memory) begin() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.before = m.present
	m.present = map[lookup]answer{}
	m.isFresh = false
}

// complete takes the result of a query, and returns the answer to use.
func (m *memory) complete(l lookup, a answer, err error) answer {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isFresh = m.isFresh || !a.empty()
	switch last := m.before[l]; {
	case err == nil:
	case !a.empty(): // another server can have further records
		a.part = true
	case !last.empty():
		a = last
	}
	m.present[l] = a
	a.glue = maps.Clone(a.glue) // the caller adds to it
	return a
}

// hasFreshRecords reports whether a server has returned records in this round.
func (m *memory) hasFreshRecords() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isFresh
}
