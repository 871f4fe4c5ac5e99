package rpc

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/rpc/instances"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestOnlyASidecarThatKnowsAllMembersReportsANodeAsDropped(t *testing.T) {
	record := func(addr string, state instances.State) instances.Record {
		return instances.Record{Key: addr, Addrs: []string{addr}, Listed: true, State: state}
	}
	whole := func(records ...instances.Record) instances.List {
		return instances.List{IsAnswered: true, IsWhole: true, Records: records}
	}
	living := record("10.0.0.1:7827", instances.Serving)
	starting := record("10.0.0.9:7827", instances.Starting)
	serving := record("10.0.0.9:7827", instances.Serving)
	sample := instances.List{IsAnswered: true, Records: []instances.Record{living}}
	neverFound := instances.List{IsAnswered: true, IsWhole: true, AnyUnanswered: "file"}
	for name, c := range map[string]struct {
		list                 instances.List
		isJoining, isDropped bool
	}{
		"a list of the living members":        {list: whole(living), isDropped: true},
		"a list that lacks a living member":   {list: whole(starting)},
		"an empty list":                       {list: whole()},
		"a listed instance that is not ready": {list: whole(living, starting), isDropped: true},
		"a listed instance that can be it":    {list: whole(living, serving)},
		"a sample or an outdated list":        {list: sample},
		"a file that was never found":         {list: neverFound},
		"no complete list":                    {},
		"a source that has not answered":      {list: instances.List{Unanswered: "dns"}},
		"a node that misses the others":       {list: whole(living), isJoining: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t, func(cfg *Config) {
				cfg.Instances = func() *instances.List { return &c.list }
				if c.isJoining {
					cfg.Life = life.New()
				}
			})
			s.setMembers(newTestMember(1, "a", at("10.0.0.1:7827")))
			targets := &starlingv1.Selector{Nodes: []string{"lost"}, Require: "serving"}

			o, err := s.multicall(kindMulticall, &starlingv1.MulticallRequest{
				Method: "m", Targets: targets, ExcuseDropped: true,
			})

			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if slices.Contains(o.dropped, "lost") != c.isDropped {
				t.Errorf("%s: the dropped nodes are %v", name, o.dropped)
			}
			if ids := o.plan.Selector.IDs; ids == nil || len(ids) > 0 {
				t.Errorf("%s: the retry selects %v, want no node", name, ids)
			}
		})
	}
}
