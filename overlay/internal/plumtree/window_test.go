package plumtree

import "testing"

func TestTheOldestMarksAreDeleted(t *testing.T) {
	m := marks{seqs: map[key]mark{}}
	for i := range uint8(5) {
		m.set(key{stream: i}, mark{seq: uint64(i) + 1}, 3)
	}
	m.set(key{stream: 4}, mark{seq: 2}, 3) // lower than before
	if len(m.seqs) != 3 || m.order.Len() != 3 || m.seqs[key{stream: 2}].seq != 3 || m.seqs[key{stream: 4}].seq != 5 {
		t.Fatalf("the marks are %v, want those of streams 2 to 4", m.seqs)
	}
}
