package rendezvous

import "testing"

// Nodes of different versions compare these numbers.
func TestRanksNeverChange(t *testing.T) {
	for want, parts := range map[uint64][]string{
		0x2c0bdbf481420f8: {"a"}, 0xeb38c838c62d597e: {"a", "b"}, 0x9ffe50a657e4a147: {"ab"},
	} {
		if got := Rank(parts...); got != want {
			t.Errorf("Rank(%q) = %#x, want %#x", parts, got, want)
		}
	}
}
