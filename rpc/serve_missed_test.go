package rpc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// abcasts delivers a number of abcasts of node b to the method m.
func (s *testService) abcasts(count int) {
	for range count {
		s.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2), Stream: protocol.TopicStream("/m"), Seq: 1}, Body: protocol.CastBody{Method: "/m", Payload: []byte("hi")}})
	}
}

func TestTheNextRequestReportsHowManyMessagesAnApplicationMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t, func(c *Config) { c.QueueBytes, c.MessageMax = 4096, 1024 })
		a := s.app("slow", "m")
		const queue = 62 // messages of 2 + frameSize bytes
		s.abcasts(queue + 10)
		s.wantResult(s.receiveCall(protocol.ModeCast, "m", time.Second), protocol.Overloaded, protocol.ExecutedNo)
		s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream("/m"), Count: 3})
		s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream("/m") ^ 1, Count: 100}) // of other methods
		time.Sleep(time.Minute)                                                                       // the messages do not expire
		received, missed := 0, uint32(0)
		for _, f := range s.take(a) {
			if received++; received > 1 && f.GetRequest().GetMissed() > 0 {
				t.Errorf("request %d reports %d missed messages again", received, f.GetRequest().GetMissed())
			}
			missed += f.GetRequest().GetMissed()
		}
		if received != queue || missed != 10+1+3 {
			t.Errorf("received %d and missed %d messages, want %d and 14", received, missed, queue)
		}
		s.Close()
	})
}

func TestEachLostPartOfAnAbcastWithASelectionCountsInMissed(t *testing.T) {
	header := func(s *testService) {
		meta := []protocol.Tag{{Key: placeKey, Value: "1"}}
		s.broadcast(protocol.CastBody{Method: "\x00header0", ContentType: "/m", Meta: meta})
	}
	body := func(s *testService) { s.numbered(protocol.ModeCast, "m", placeKey, 1) }
	skipFirst := func(startedAfter time.Duration) func(*testService) {
		return func(s *testService) {
			s.Roster().Get(nodeID(2)).Entry.Started = uint64(time.Now().Add(startedAfter).UnixMilli())
			s.Handle(protocol.Gap{Origin: nodeID(2), Stream: protocol.TopicStream("/m")})
		}
	}
	for name, tt := range map[string]struct {
		steps  []func(*testService)
		missed uint32
	}{
		"the body is lost":                         {[]func(*testService){header}, 1},
		"the body is late":                         {[]func(*testService){header, body}, 1},
		"the header is late":                       {[]func(*testService){body, header}, 1},
		"the first header of a new sender is lost": {[]func(*testService){body, skipFirst(0)}, 1},
		"the sender is older than this node":       {[]func(*testService){skipFirst(-time.Hour)}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t)
			defer s.Close()
			s.app("app", "m")
			for _, step := range tt.steps {
				step(s)
				elapse(headerWait + time.Second)
			}
			if missed, _ := s.Missed(); missed["m"] != tt.missed {
				t.Errorf("%s: %d are missed, want %d", name, missed["m"], tt.missed)
			}
		})
	}
}
