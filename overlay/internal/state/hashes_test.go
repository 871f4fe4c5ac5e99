package state

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Sidecars, also those of the previous release, compare the signed hash with HashEntries.
func TestTheHashOfAnUpdateIsThatOfAllEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h hashes
		var all []protocol.StateEntry
		var version uint64
		for range rapid.IntRange(1, 20).Draw(t, "updates") {
			for range rapid.IntRange(0, min(3, len(all))).Draw(t, "deletions") {
				i := rapid.IntRange(0, len(all)-1).Draw(t, "index")
				h.remove(all[i].Version)
				all = slices.Delete(all, i, i+1)
			}
			for range rapid.SampledFrom([]int{0, 1, blockLen - 1, blockLen, 3 * blockLen}).Draw(t, "writes") {
				version++
				all = append(all, protocol.StateEntry{Key: fmt.Sprint(version), Value: "v", Version: version})
				h.add(all[len(all)-1:])
			}
			if h.sum() != protocol.HashEntries(all) {
				t.Fatalf("the hash of %d entries is wrong", len(all))
			}
		}
	})
}

func TestAChangeLeavesTheHashOfOlderEntries(t *testing.T) {
	const entries = 10_000
	var h hashes
	for version := range uint64(entries) {
		h.add([]protocol.StateEntry{{Key: fmt.Sprint(version), Version: version}})
	}
	h.sum()
	h.remove(entries - 100)
	if again := entries - len(h.saved)*blockLen; again > 100+blockLen {
		t.Errorf("the next update reads %d entries", again)
	}
}
