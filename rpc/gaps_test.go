package rpc

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/api/instances"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A subscriber reloads its data after a gap, so a gap does not cover the losses that follow it.
func TestAGapFollowsEachLossOfUnknownSize(t *testing.T) { // T2
	const sameLoss = 100 * time.Millisecond
	skip := func(s *testService, topic string) {
		s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream(topic)})
	}
	for name, run := range map[string]func(s *testService, a *App){
		"a loss soon after a gap": func(s *testService, a *App) {
			skip(s, "t")
			s.plain("t", "2")
			s.wantTexts(a, "gap 1", "2")
			elapse(sameLoss / 2)
			skip(s, "other")
			s.plain("other", "2")
			s.wantTexts(a, "gap 1", "2")
		},
		"no message follows": func(s *testService, a *App) {
			skip(s, "t")
			elapse(sameLoss)
			s.wantTexts(a, "gap 1")
		},
		"repeated reports are one gap for each topic": func(s *testService, a *App) {
			for range 3 {
				skip(s, "t")
				skip(s, "other")
				elapse(sameLoss / 4)
				s.wantTexts(a)
			}
			elapse(sameLoss)
			s.wantTexts(a, "gap 1", "gap 1")
		},
		"the sender fails meanwhile": func(s *testService, a *App) {
			skip(s, "t")
			down := protocol.MemberChange{Kind: protocol.ChangeDown, Member: s.Roster().Get(nodeID(2))}
			s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{down}})
			s.wantTexts(a, "gap 1", "gap 1")
			elapse(sameLoss)
			s.wantTexts(a)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestService(t)
				a := s.subscriber("app", "t", "other")
				s.plain("t", "0")
				s.plain("other", "0")
				s.wantTexts(a, "0", "0")
				run(s, a)
			})
		})
	}
}

// An instance that has just joined can be missing in the member list of the sender. It needs the header for its gap.
func TestAnAbcastHasAHeaderIfAllItsTargetsAreMissing(t *testing.T) { // T2
	list := &instances.List{Records: []instances.Record{
		{Key: "new", Pod: "new", Addrs: []string{"10.9.9.9:7827"}, Listed: true, State: instances.Serving},
	}}
	s := newTestService(t, func(c *Config) { c.Instances = func() *instances.List { return list } })
	s.roster = &protocol.Roster{Self: nodeID(1), Members: []*protocol.Member{newTestMember(1, "a")}}
	request := &starlingv1.AbcastRequest{
		Topic: "t", Payload: payload("x"), Confirm: "node", Targets: &starlingv1.Selector{ExcludeSelf: true},
	}
	if err := s.app("app").start(abcast(1, request)); err != nil {
		t.Fatal(err)
	}
	isHeader := func(in protocol.Input) bool {
		broadcast, ok := in.(protocol.Publish)
		return ok && broadcast.Body.ContentType == "t"
	}
	if !slices.ContainsFunc(s.inputs, isHeader) {
		t.Errorf("no header among %+v", s.inputs)
	}
}
