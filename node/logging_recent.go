package node

import (
	"bytes"
	"sync"
)

// recentMax is how many bytes of log lines a sidecar keeps in memory.
const recentMax = 256 << 10

// Recent keeps the last lines that were written to it. The zero value is empty.
type Recent struct {
	mu   sync.Mutex // guards the rest
	ring []byte     // grows up to recentMax
	next int        // where the next byte goes when the ring is full
}

// Write stores text. It never fails.
func (r *Recent) Write(text []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := len(text)
	text = text[max(0, n-recentMax):]
	grown := min(recentMax-len(r.ring), len(text))
	r.ring = append(r.ring, text[:grown]...)
	for text = text[grown:]; len(text) > 0; {
		copied := copy(r.ring[r.next:], text)
		text, r.next = text[copied:], (r.next+copied)%recentMax
	}
	return n, nil
}

// Lines returns the complete lines.
func (r *Recent) Lines() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := append(bytes.Clone(r.ring[r.next:]), r.ring[:r.next]...)
	if len(all) == recentMax { // the beginning of the first line may be missing
		_, all, _ = bytes.Cut(all, []byte("\n"))
	}
	return all
}
