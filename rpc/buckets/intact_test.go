package buckets

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAFlippedBitCostsOnlyItsBlock(t *testing.T) {
	var file bytes.Buffer
	keys, starts := []string{"b/1", "b/2", "b/3"}, []int{0}
	for _, key := range keys {
		entries := []*protocol.SharedEntry{{Key: key, ClearedAt: 1}}
		if err := writeBlock(&file, head{Format: format, Cluster: "c"}, entries); err != nil {
			t.Fatal(err)
		}
		starts = append(starts, file.Len())
	}
	path := filepath.Join(t.TempDir(), "entries")
	for block := range keys {
		for at := starts[block]; at < starts[block+1]; at++ {
			data := bytes.Clone(file.Bytes())
			data[at] ^= 1
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}

			saved, err := ReadIntact(path)

			var got []string
			for _, e := range saved.Entries {
				got = append(got, e.Key)
			}
			want := slices.Delete(slices.Clone(keys), block, block+1)
			skipped := []string{fmt.Sprintf("%d-%d", starts[block], starts[block+1]-1)}
			if err != nil || !slices.Equal(got, want) || !slices.Equal(saved.Skipped, skipped) {
				t.Fatalf("byte %d: got %v, skipped %v, %v", at, got, saved.Skipped, err)
			}
		}
	}
}
