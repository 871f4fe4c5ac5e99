package rpc

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/codec"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/delivery"
	"github.com/starlingmesh/starling/rpc/instances"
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

func TestLossesOfSeveralSendersShareAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		hash := delivery.HashOf("t")
		s.roster = &protocol.Roster{Self: nodeID(1), Members: []*protocol.Member{
			newTestMember(1, "a"), newTestMember(2, "b"), newTestMember(3, "c"),
		}}
		for _, m := range s.roster.Members {
			m.Entry.Addresses = string(delivery.NoAddresses) + string(hash[:])
		}
		a := s.subscriber("app", "t")
		lose := func(sender byte, count uint64) {
			s.Handle(protocol.Gap{Origin: nodeID(sender), Stream: protocol.TopicStream("t"), Count: count})
		}
		lose(2, 0)
		lose(3, 0)
		s.plain("t", "1")
		elapse(time.Second)
		s.wantTexts(a, "gap 1", "1")

		lose(2, 5) // it stands only for its origin
		lose(3, 0)
		elapse(time.Second)
		s.plain("t", "2")
		lose(2, 0)
		elapse(time.Second)
		lose(3, 7)
		s.wantTexts(a, "gap 5", "gap 1", "2", "gap 1", "gap 7")
	})
}

// An instance that has just joined can be missing in the member list of the sender. It needs the header for its gap.
func TestTheHeaderOfAnAbcastSelectsAMissingInstance(t *testing.T) { // T2
	web := map[string]string{"app": "web"}
	list := &instances.List{Records: []instances.Record{
		{Key: "new", Pod: "web-0", Addrs: []string{"10.9.9.9:7827"}, Labels: web, Listed: true, State: instances.Serving},
		{Key: "other", Pod: "db-0", Addrs: []string{"10.9.9.8:7827"}, Listed: true, State: instances.Serving},
	}}
	for name, c := range map[string]struct {
		confirm string
		targets *starlingv1.Selector
		nodes   []string // nil selects all
	}{
		"all others":                {"node", &starlingv1.Selector{ExcludeSelf: true}, nil},
		"a workload":                {"node", &starlingv1.Selector{Workload: "web"}, []string{"web-0"}},
		"labels":                    {"handler", &starlingv1.Selector{Labels: web}, []string{"web-0"}},
		"a workload, not confirmed": {"", &starlingv1.Selector{Workload: "web"}, []string{"web-0"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestService(t, func(c *Config) { c.Instances = func() *instances.List { return list } })
			s.roster = &protocol.Roster{Self: nodeID(1), Members: []*protocol.Member{newTestMember(1, "a")}}
			request := &starlingv1.AbcastRequest{Topic: "t", Payload: payload("x"), Confirm: c.confirm, Targets: c.targets}
			if err := s.app("app").start(abcast(1, request)); err != nil {
				t.Fatal(err)
			}
			i := slices.IndexFunc(s.inputs, func(in protocol.Input) bool {
				broadcast, ok := in.(protocol.Publish)
				return ok && broadcast.Body.ContentType == "t"
			})
			if i < 0 {
				t.Fatalf("no header among %+v", s.inputs)
			}
			var selected starlingv1.Selector
			err := codec.Unmarshal(s.inputs[i].(protocol.Publish).Body.Payload, &selected)
			if err != nil || !slices.Equal(selected.GetNodes(), c.nodes) {
				t.Errorf("the header names %q, want %q: %v", selected.GetNodes(), c.nodes, err)
			}
		})
	}
}

// The entry of a sender can arrive after a loss, and show that the loss may have concerned a further topic.
func TestAGapInOneStreamDoesNotHideAnEarlierLossInAnother(t *testing.T) { // T2
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.subscriber("app", "t")
		announce := func(addresses delivery.AddressSet) {
			sender := newTestMember(2, "b")
			sender.Entry.Addresses = string(addresses)
			s.roster = &protocol.Roster{Self: nodeID(1), Members: []*protocol.Member{newTestMember(1, "a"), sender}}
		}
		announce(delivery.NoAddresses)
		s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream("t"), Count: 1})
		s.wantTexts(a)

		hash := delivery.HashOf("t")
		announce(delivery.NoAddresses + delivery.AddressSet(hash[:]))
		s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream("other"), Count: 1})
		s.wantTexts(a, "gap 1")
	})
}
