package shared

import (
	"math"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestOldCountsThatAreCombinedDoNotOverflow(t *testing.T) {
	for _, limit := range []int64{math.MaxInt64, math.MinInt64} {
		old := []count{{Writer: peer.ID{1}, Started: 1, Changed: 1, Sum: limit}, {Writer: peer.ID{2}, Started: 1, Changed: 1, Sum: limit}}
		if got := tidyCounts(old, 0, 2); len(got) != 1 || got[0].Sum != limit {
			t.Errorf("two counts of %d were combined to %+v, want one with the same sum", limit, got)
		}
	}
}

// Additions within one millisecond have rising stamps, so the counter lasts into the millisecond in which it expires.
func TestAnAdditionInTheLastMillisecondOfACounterContinuesIt(t *testing.T) {
	c := newCluster(t, 1, 1, Default())
	n := c.nodes[0]
	add := func(amount int64) {
		c.write(n, n, protocol.WriteShared{Key: counter, Op: protocol.SharedAdd, Add: amount, Keep: 24 * time.Hour})
	}
	add(1)
	add(2)
	c.wait(24 * time.Hour)
	add(4)
	c.wait(12 * time.Hour) // the history is compared only when no clock is near an expiry

	if sum, _ := protocol.SumOf(n.copyOf(counter).Counts); sum != 7 {
		t.Errorf("the sum is %d, want 7", sum)
	}
}
