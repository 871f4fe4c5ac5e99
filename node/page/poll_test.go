package page

import (
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAPollSaysNothingAboutMembersThatHaveChangedSince(t *testing.T) {
	poll := Poll{Began: time.Unix(100, 0)}
	var members []*starlingv1.MemberEvidence
	nodes := map[string]*health.NodeSample{}
	add := func(name, polled, status string, since int64) {
		nodes[name] = &health.NodeSample{Status: polled}
		members = append(members, &starlingv1.MemberEvidence{
			Member: &starlingv1.Member{NodeId: name, Name: name, Status: status}, Since: timestamppb.New(time.Unix(since, 0)),
		})
	}
	add("back", "down", "alive", 101)
	add("crashed", "alive", "down", 101)
	add("gone", "down", "down", 1)
	add("steady", "alive", "alive", 1)
	add("undrained", "draining", "alive", 1)

	if got := slices.Sorted(maps.Keys(poll.current(nodes, members))); !slices.Equal(got, []string{"gone", "steady"}) {
		t.Errorf("the statistics of %q are current, want those of gone and steady", got)
	}
}
