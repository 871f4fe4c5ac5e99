package peer

import (
	"iter"
	"slices"
)

// Map maps node IDs to values. All iterates in the order of the IDs, so that programs
// stay deterministic. The zero Map is empty and ready to use. A Map must not change during
// an iteration, and is not safe for concurrent use.
//
// Get needs a binary search. Adding a key moves the keys behind it.
type Map[V any] struct {
	keys []ID
	vals []V
}

// Len returns the number of entries.
func (m *Map[V]) Len() int { return len(m.keys) }

func (m *Map[V]) find(id ID) (int, bool) {
	return slices.BinarySearchFunc(m.keys, id, ID.Compare)
}

// Get returns the value of id, and whether it exists.
func (m *Map[V]) Get(id ID) (V, bool) {
	if i, ok := m.find(id); ok {
		return m.vals[i], true
	}
	var zero V
	return zero, false
}

// Has reports whether id has a value.
func (m *Map[V]) Has(id ID) bool {
	_, ok := m.find(id)
	return ok
}

// Put sets the value of id.
func (m *Map[V]) Put(id ID, v V) {
	i, ok := m.find(id)
	if ok {
		m.vals[i] = v
		return
	}
	m.keys = slices.Insert(m.keys, i, id)
	m.vals = slices.Insert(m.vals, i, v)
}

// Delete removes id, and reports whether it had a value.
func (m *Map[V]) Delete(id ID) bool {
	i, ok := m.find(id)
	if ok {
		m.keys = slices.Delete(m.keys, i, i+1)
		m.vals = slices.Delete(m.vals, i, i+1)
	}
	return ok
}

// DeleteFunc removes the entries for which del returns true.
func (m *Map[V]) DeleteFunc(del func(ID, V) bool) {
	kept := 0
	for i, id := range m.keys {
		if !del(id, m.vals[i]) {
			m.keys[kept], m.vals[kept] = id, m.vals[i]
			kept++
		}
	}
	clear(m.vals[kept:])
	m.keys, m.vals = m.keys[:kept], m.vals[:kept]
}

// At returns the i-th entry in the order of the IDs. It panics outside of [0, Len).
func (m *Map[V]) At(i int) (ID, V) { return m.keys[i], m.vals[i] }

// All iterates over the entries in the order of the IDs.
func (m *Map[V]) All() iter.Seq2[ID, V] {
	return func(yield func(ID, V) bool) {
		for i, id := range m.keys {
			if !yield(id, m.vals[i]) {
				return
			}
		}
	}
}

// Keys returns a copy of the IDs in their order. The map may change while the caller
// iterates over it.
func (m *Map[V]) Keys() []ID { return slices.Clone(m.keys) }

// Values returns a copy of the values in the order of their IDs.
func (m *Map[V]) Values() []V { return slices.Clone(m.vals) }

// Clear removes all entries.
func (m *Map[V]) Clear() {
	clear(m.vals)
	m.keys, m.vals = m.keys[:0], m.vals[:0]
}

// Set is a set of node IDs. The zero Set is empty and ready to use.
type Set struct{ m Map[struct{}] }

// Add adds id, and reports whether the set did not contain it.
func (s *Set) Add(id ID) bool {
	if s.m.Has(id) {
		return false
	}
	s.m.Put(id, struct{}{})
	return true
}

// Remove removes id, and reports whether the set contained it.
func (s *Set) Remove(id ID) bool { return s.m.Delete(id) }

// Has reports whether the set contains id.
func (s *Set) Has(id ID) bool { return s.m.Has(id) }

// Len returns the number of IDs.
func (s *Set) Len() int { return s.m.Len() }

// IDs returns a copy of the IDs in their order.
func (s *Set) IDs() []ID { return s.m.Keys() }
