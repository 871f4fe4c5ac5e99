package rpc

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/codec"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/delivery"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// startAbcast starts an abcast, accepts its header, and returns its call.
func (s *testService) startAbcast(a *App, r *starlingv1.AbcastRequest) protocol.StartCall {
	s.t.Helper()
	if err := a.start(abcast(1, r)); err != nil {
		s.t.Fatal(err)
	}
	s.Handle(protocol.Published{Ref: s.inputs[len(s.inputs)-1].(protocol.Publish).Ref})
	return s.started()
}

// broadcast passes a broadcast of node "b" to the service.
func (s *testService) broadcast(body protocol.CastBody) {
	s.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2)}, Body: body})
}

func (s *testService) plain(topic, text string) {
	s.broadcast(protocol.CastBody{Method: topic, Payload: []byte(text)})
}

// These tests spell out the bytes of the protocol, because sidecars of the last release send them.
const (
	placeKey, castKey, afterKey, countKey = "starling.place", "starling.cast", "starling.after", "starling.count"

	bodyWait, headerWait, senderWait, reviewEvery = 5 * time.Second, 10 * time.Second, time.Second, 2 * time.Second
	slotSize                                      = 256
)

func (s *testService) header(ref uint64, sel protocol.Selector) {
	targets, _ := codec.MarshalAppend(nil, &starlingv1.Selector{Zone: sel.Zone})
	s.broadcast(protocol.CastBody{
		Method: "\x00header0", ContentType: "t", Payload: targets,
		Meta: []protocol.Tag{{Key: placeKey, Value: strconv.FormatUint(ref, 10)}},
	})
}

// numbered passes a request of node "b" to the service. Its payload is its number.
func (s *testService) numbered(mode protocol.Mode, method, key string, ref uint64, more ...protocol.Tag) protocol.CallID {
	id, number := protocol.CallID{Caller: nodeID(2), Seq: ref}, strconv.FormatUint(ref, 10)
	s.Handle(protocol.Dispatch{ID: id, From: protocol.PeerInfo{ID: nodeID(2), Name: "b"}, Budget: time.Minute, Request: protocol.Request{
		Mode: mode, Method: method, Payload: []byte(number), Meta: append(more, protocol.Tag{Key: key, Value: number}),
	}})
	return id
}

func (s *testService) body(ref uint64) protocol.CallID {
	return s.numbered(protocol.ModeDeliver, "t", placeKey, ref)
}

// wantTexts checks the payloads and gaps that an application receives now.
func (s *testService) wantTexts(a *App, want ...string) {
	s.t.Helper()
	var got []string
	for _, f := range s.take(a) {
		if e := f.GetEvent(); e.GetGap() > 0 {
			got = append(got, fmt.Sprint("gap ", e.GetGap()))
		} else {
			got = append(got, string(e.GetPayload().GetData())+string(f.GetRequest().GetPayload().GetData()))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the application received %q, want %q", got, want)
	}
}

// elapse lets virtual time pass.
func elapse(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestABodyIsDeliveredInThePlaceOfItsHeader(t *testing.T) { // T1
	for name, run := range map[string]func(s *testService, a *App){
		"the body is first": func(s *testService, a *App) {
			s.body(2)
			s.plain("t", "1")
			s.wantTexts(a, "1")
			s.header(2, protocol.Selector{})
			s.wantTexts(a, "2")
		},
		"the header is first": func(s *testService, a *App) {
			s.header(1, protocol.Selector{})
			s.header(2, protocol.Selector{})
			s.plain("t", "3")
			s.plain("other", "x")
			s.body(2)
			s.wantTexts(a, "x")
			s.body(1)
			s.wantTexts(a, "1", "2", "3")
		},
		"this node is not selected": func(s *testService, a *App) {
			s.header(1, protocol.Selector{Zone: "other"})
			s.plain("t", "2")
			s.wantTexts(a, "2")
		},
		"the call ends without a body": func(s *testService, a *App) {
			s.header(1, protocol.Selector{})
			s.header(2, protocol.Selector{})
			s.plain("t", "3")
			s.broadcast(protocol.CastBody{Method: "\x00end0", Payload: []byte{2, 1}})
			late := s.body(1)
			elapse(headerWait)
			s.wantResult(late, protocol.TimedOut, protocol.ExecutedNo)
			s.wantTexts(a, "gap 2", "3")
		},
		"the sender is silent": func(s *testService, a *App) {
			s.header(1, protocol.Selector{})
			s.plain("t", "2")
			elapse(bodyWait - 1)
			s.wantTexts(a)
			elapse(1)
			s.wantTexts(a, "gap 1", "2")
		},
		"a call is canceled while its body waits": func(s *testService, a *App) {
			s.header(1, protocol.Selector{})
			s.header(2, protocol.Selector{})
			id := s.body(2)
			s.Handle(protocol.CancelDispatch{ID: id, Why: protocol.DeadlinePassed})
			s.wantResult(id, protocol.TimedOut, protocol.ExecutedNo)
			s.body(1)
			s.wantTexts(a, "1", "gap 1")
		},
		"a gap of the overlay stays behind earlier messages": func(s *testService, a *App) {
			s.header(1, protocol.Selector{})
			s.plain("t", "2")
			s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream("t"), Count: 7})
			s.wantTexts(a, "gap 1", "2", "gap 7")
		},
		"too many messages wait": func(s *testService, a *App) {
			s.header(1, protocol.Selector{})
			for range s.cfg.EventBytes / slotSize {
				s.plain("t", "")
			}
			if frames := s.take(a); len(frames) == 0 || frames[0].GetEvent().GetGap() != 1 {
				s.t.Errorf("got %d frames, want a gap and the messages", len(frames))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestService(t, func(c *Config) { c.EventBytes, c.Memory = 4096, memory.New(1<<20) })
				a := s.subscriber("app", "t", "other")
				run(s, a)
				a.Detach(api.ErrShuttingDown())
				if s.cfg.Memory.Used() != 0 {
					t.Errorf("%d bytes remain", s.cfg.Memory.Used())
				}
			})
		})
	}
}

func TestACastWaitsForThePreviousOneUntilItsDeadline(t *testing.T) { // M10
	s := newTestService(t)
	a := s.app("app", "m")
	cast := func(number, after uint64) protocol.CallID {
		return s.numbered(protocol.ModeCast, "m", castKey, number, protocol.Tag{Key: afterKey, Value: strconv.FormatUint(after, 10)})
	}
	cast(5, 3)
	cast(3, 1)
	s.wantTexts(a)
	cast(1, 0)
	s.wantTexts(a, "1", "3", "5")
	waiting := cast(8, 7)
	cast(9, 8)
	s.Handle(protocol.CancelDispatch{ID: waiting, Why: protocol.DeadlinePassed})
	s.wantResult(cast(7, 5), protocol.Rejected, protocol.ExecutedNo)
	s.wantTexts(a, "8", "9")
}

func TestABusyTopicDoesNotDelayTheGapOfAnother(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.EventBytes = 1024 })
	a := s.subscriber("app", "busy", "rare")
	for range 1024 / frameSize {
		s.plain("busy", "")
	}
	s.plain("rare", "")
	for range 100 { // the queue is never empty
		if frames, _ := a.Take(nil, 1); frames[0].GetEvent().GetTopic() == "rare" {
			return
		}
		s.plain("busy", "")
	}
	t.Error("no gap arrived")
}

func TestAMemberThatIsDownHasAGapAndAnotherOneWhenItIsForgotten(t *testing.T) { // T2
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.subscriber("app", "t")
		down := newTestMember(3, "c", func(m *protocol.Member) { m.Status = protocol.StatusDown })
		s.roster.Members[2] = down
		s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeDown, Member: down}}})
		s.wantTexts(a, "gap 1")
		elapse(time.Minute)
		s.wantTexts(a)
		s.rosterMu.Lock()
		s.roster = &protocol.Roster{Self: nodeID(1), Members: s.roster.Members[:2]}
		s.rosterMu.Unlock()
		elapse(reviewEvery)
		s.wantTexts(a, "gap 1")
	})
}

func TestMessagesOfAReplacedProcessDoNotFollowThoseOfItsSuccessor(t *testing.T) { // T1
	s := newTestService(t)
	a := s.subscriber("app", "t")
	s.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(4)}, Body: protocol.CastBody{Method: "t", Payload: []byte("3")}})
	s.plain("t", "1")
	s.wantTexts(a, "1")
	successor := newTestMember(4, "b", func(m *protocol.Member) { m.Entry.Started, m.Entry.Incarnation = 2, 2 })
	s.roster.Members[1].Status, s.roster.Members[1].Since, s.roster.Members[1].Superseded = protocol.StatusLeft, time.Now().Add(time.Hour), true
	s.Handle(protocol.Finished{Origin: nodeID(2), Streams: uint32(delivery.AllStreams)})
	s.roster.Members = append(s.roster.Members, successor)
	s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeUp, Member: successor}}})
	s.plain("t", "2")
	s.wantTexts(a, "3", "gap 1")
}

// succeed adds the next process of node "b" to the member list.
func (s *testService) succeed() *protocol.Member {
	next := newTestMember(4, "b", func(m *protocol.Member) { m.Entry.Started, m.Entry.Incarnation = 2, 2 })
	s.roster.Members = append(s.roster.Members, next)
	return next
}

func (s *testService) plainOfSuccessor(text string) {
	s.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(4)}, Body: protocol.CastBody{Method: "t", Payload: []byte(text)}})
}

func TestMessagesOfAProcessThatSeemsToLiveDoNotFollowThoseOfItsSuccessor(t *testing.T) { // T1
	for _, c := range []struct {
		old, next protocol.Status
		want      string
	}{
		{protocol.StatusAlive, protocol.StatusAlive, "gap 1"},
		{protocol.StatusSuspect, protocol.StatusAlive, "gap 1"},
		{protocol.StatusSuspect, protocol.StatusDown, "gap 1"},
		{protocol.StatusAlive, protocol.StatusDown, "2"}, // it has kept the name
	} {
		s := newTestService(t)
		a := s.subscriber("app", "t")
		s.plain("t", "1")
		s.wantTexts(a, "1")
		next := s.succeed()
		s.plainOfSuccessor("3")
		s.wantTexts(a, "gap 1", "3")
		s.roster.Members[1].Status, next.Status = c.old, c.next
		s.plain("t", "2")
		s.wantTexts(a, c.want)
	}
}

func TestMessagesOfAProcessThatBecomesKnownLateDoNotFollowThoseOfItsSuccessor(t *testing.T) { // T1
	s := newTestService(t)
	a := s.subscriber("app", "t")
	s.succeed()
	all := s.roster.Members
	s.roster.Members = slices.Delete(slices.Clone(all), 1, 2)
	s.plainOfSuccessor("2")
	s.wantTexts(a, "2")
	s.roster.Members = all
	s.plain("t", "1")
	s.wantTexts(a, "gap 1")
}

func TestAnOrderlyRestartHasAGapUnlessAllMessagesHaveArrived(t *testing.T) { // T2
	finish := func(s *testService, in delivery.Streams) {
		s.Handle(protocol.Finished{Origin: nodeID(2), Streams: uint32(in)})
	}
	stream := delivery.Streams(1) << protocol.TopicStream("t")
	for name, c := range map[string]struct {
		run  func(s *testService)
		want []string
	}{
		"the stream is finished":    {func(s *testService) { finish(s, stream) }, []string{"next"}},
		"only other streams are":    {func(s *testService) { finish(s, delivery.AllStreams&^stream) }, []string{"gap 1", "next"}},
		"no farewell has arrived":   {func(*testService) {}, []string{"gap 1", "next"}},
		"it left before this start": {func(s *testService) { s.roster.Members[1].Since = s.Service.started.Add(-time.Second) }, []string{"next"}},
		"a body is missing": {func(s *testService) {
			s.header(1, protocol.Selector{})
			finish(s, delivery.AllStreams)
		}, []string{"gap 1", "next"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestService(t)
				a := s.subscriber("app", "t")
				s.plain("t", "1")
				s.wantTexts(a, "1")
				old := s.roster.Members[1]
				old.Status, old.Since = protocol.StatusLeft, time.Now()
				s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeLeft, Member: old}}})
				c.run(s)
				s.succeed()
				s.plainOfSuccessor("next")
				s.wantTexts(a, c.want...)
			})
		})
	}
}

func TestASenderThatStaysUnknownFollowsAGapIfAMemberIsDown(t *testing.T) { // T2
	for isDown, want := range map[bool][]string{false: {"1"}, true: {"gap 1", "1"}} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t)
			a := s.subscriber("app", "t")
			if m := s.roster.Members[1]; isDown {
				m.Status = protocol.StatusDown
				s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeDown, Member: m}}})
				s.wantTexts(a, "gap 1")
			}
			s.plainOfSuccessor("1")
			elapse(senderWait)
			s.wantTexts(a, want...)
		})
	}
}

func TestAMemberThatLeavesWhileItIsDownHasAnotherGap(t *testing.T) { // T2
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.subscriber("app", "t")
		m := s.roster.Members[1]
		m.Status = protocol.StatusDown
		s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeDown, Member: m}}})
		s.wantTexts(a, "gap 1")
		s.rosterMu.Lock()
		m.Status = protocol.StatusLeft
		s.rosterMu.Unlock()
		elapse(reviewEvery)
		s.wantTexts(a, "gap 1")
	})
}

// A new process is in the member list before it is reported as up.
func TestNoMessageOfARestartedSenderOvertakesTheGap(t *testing.T) { // T2
	for _, earlier := range []protocol.Status{protocol.StatusAlive, protocol.StatusDown, protocol.StatusLeft} {
		s := newTestService(t)
		a := s.subscriber("app", "t")
		s.roster.Members[2] = newTestMember(3, "b", func(m *protocol.Member) {
			m.Status, m.Since, m.Entry.Started = earlier, time.Now(), 0
		})
		s.plain("t", "1")
		s.wantTexts(a, "gap 1", "1")
		s.Handle(protocol.MembersChanged{Changes: []protocol.MemberChange{{Kind: protocol.ChangeUp, Member: s.roster.Get(nodeID(2))}}})
		s.plain("t", "2")
		s.wantTexts(a, "2")
	}
}
