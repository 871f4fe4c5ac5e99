package plumtree

import (
	"container/list"
	"iter"
	"time"
)

// marks keeps the highest number of each sequence whose window was closed. If there are too many, it deletes the mark
// of the sequence that has been silent for the longest time.
type marks struct {
	seqs  map[key]mark
	order list.List // of key, the newest one first
}

// mark has done and heard of a closed window, or the last number that a new node has skipped.
type mark struct {
	seq    uint64
	heard  bool
	sentBy time.Time // the broadcast was sent at this time or earlier; zero: before this node joined
	place  *list.Element
}

// set stores a mark as the newest one.
func (m *marks) set(k key, next mark, limit int) {
	if old, known := m.seqs[k]; known {
		if next.seq < old.seq && (old.heard || !next.heard) {
			return
		}
		m.order.Remove(old.place)
	}
	next.place = m.order.PushFront(k)
	m.seqs[k] = next
	if len(m.seqs) > limit {
		oldest, _ := m.order.Remove(m.order.Back()).(key)
		delete(m.seqs, oldest)
	}
}

// inherit stores the number of an unknown sequence as the oldest mark. Peers send their newest numbers first, so the
// order survives any number of deployments.
func (m *marks) inherit(k key, seq uint64) {
	m.seqs[k] = mark{seq: seq, place: m.order.PushBack(k)}
}

// all returns the marks, the newest one first.
func (m *marks) all() iter.Seq2[key, mark] {
	return func(yield func(key, mark) bool) {
		for e := m.order.Front(); e != nil; e = e.Next() {
			if k, _ := e.Value.(key); !yield(k, m.seqs[k]) {
				return
			}
		}
	}
}
