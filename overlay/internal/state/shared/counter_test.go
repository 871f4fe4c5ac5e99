package shared

import (
	"math"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
)

func TestOldCountsThatAreCombinedDoNotOverflow(t *testing.T) {
	for _, limit := range []int64{math.MaxInt64, math.MinInt64} {
		old := []count{{Writer: peer.ID{1}, Started: 1, Changed: 1, Sum: limit}, {Writer: peer.ID{2}, Started: 1, Changed: 1, Sum: limit}}
		if got := tidyCounts(old, 0, 2); len(got) != 1 || got[0].Sum != limit {
			t.Errorf("two counts of %d were combined to %+v, want one with the same sum", limit, got)
		}
	}
}
