package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Correct owners can have more entries together than a node with little memory accepts.
func TestReplicasOfOtherNodesHaveALimit(t *testing.T) {
	cfg, now := Default(), time.Unix(1_000_000, 0)
	cfg.OwnerBytes, cfg.TotalBytes = 70_000, 70_000
	s := New(cfg, idOf(1), 1, everyMemberIsAlive{}, now)
	var out protocol.Out
	for owner := 2; owner < 6; owner++ {
		r := replicaOf(idOf(owner), 1, protocol.StateEntry{Key: "a", Value: strings.Repeat("x", 30_000), Version: 1})
		s.Receive(now, 1, idOf(2), protocol.StateReplicas{Replicas: []protocol.StateReplica{r}}, &out)
	}
	if s.bytes < 60_000 || s.bytes > cfg.TotalBytes {
		t.Errorf("R5: the node has %d bytes; want two replicas of 30,000", s.bytes)
	}
	if !slices.ContainsFunc(out.List, func(o protocol.Output) bool { i, ok := o.(protocol.Ignored); return ok && i.Why == WhyFull }) {
		t.Errorf("the other replicas were not counted as ignored: %v", out.List)
	}
}
