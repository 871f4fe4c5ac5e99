package rpc

import (
	"fmt"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestFailedResultsOfOneStepShareATable(t *testing.T) {
	// tablesFor returns how often a ping reads a list that changes all the time, if some members fail, and as
	// many listed instances are missing.
	tablesFor := func(failures int) (reads int) {
		var records []instances.Record
		members := []*protocol.Member{newTestMember(1, "a")}
		for n := range failures {
			address := fmt.Sprintf("10.1.0.%d:1", n)
			records = append(records, instances.Record{Key: address, Addrs: []string{address}, Pod: address, Listed: true})
			members = append(members, newTestMember(byte(n+2), fmt.Sprint("n", n)))
		}
		s := newTestService(t, func(c *Config) {
			c.Instances = func() *instances.List {
				reads++
				return &instances.List{Records: records}
			}
		})
		s.setMembers(members...)
		a := s.app("caller")
		reads = 0
		round := s.start(a, multicall(1, &starlingv1.MulticallRequest{Method: PingMethod}))
		var events []protocol.Output
		for _, m := range members {
			events = append(events, protocol.CallVerdict{Ref: round.Ref, Node: m.Entry.ID, Verdict: protocol.Unreachable})
		}
		s.HandleCalls(append(events, protocol.CallDone{Ref: round.Ref}))
		if got := len(s.done(a).GetMulticall().GetVerdicts()); got != 2*failures+1 {
			t.Fatalf("%d results, want %d", got, 2*failures+1)
		}
		return reads
	}
	if few, many := tablesFor(2), tablesFor(100); many != few {
		t.Errorf("the list is read %d times for 200 failures, and %d times for 4", many, few)
	}
}
