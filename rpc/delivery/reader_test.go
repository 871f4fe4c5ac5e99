package delivery

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// subscriber is a node that subscribes to each topic, and has one other member.
type subscriber struct {
	roster  protocol.Roster
	machine *Machine
	now     time.Time
	got     []string // the payloads, and "gap"
}

var publisher = peer.ID{2}

func newSubscriber() *subscriber {
	s := &subscriber{roster: protocol.Roster{Self: peer.ID{1}}, now: time.Unix(1, 0)}
	for _, id := range []peer.ID{s.roster.Self, publisher} {
		entry := &protocol.Entry{ID: id, Name: id.Short()}
		s.roster.Members = append(s.roster.Members, &protocol.Member{Entry: entry, Status: protocol.StatusAlive})
	}
	s.machine = New(s.now, s, s, 1<<20)
	return s
}

func (s *subscriber) Roster() *protocol.Roster                    { return &s.roster }
func (*subscriber) Subscribes(string) bool                        { return true }
func (*subscriber) Matches(*protocol.Selector) bool               { return true }
func (*subscriber) Allows(string, bool, string) bool              { return true }
func (*subscriber) Refusal(*protocol.Dispatch) (why, code string) { return "", "" }
func (*subscriber) Take(int) bool                                 { return true }
func (*subscriber) Give(int)                                      {}

func (s *subscriber) collect() {
	for out := s.machine.Next(); out != nil; out = s.machine.Next() {
		switch out := out.(type) {
		case *Pass:
			s.got = append(s.got, string(out.Request.Payload))
		case Lost:
			s.got = append(s.got, "gap")
		default:
		}
	}
}

func (s *subscriber) signal(message signal) {
	s.machine.Signal(s.now, &protocol.Dispatch{
		ID: protocol.CallID{Seq: 1}, From: protocol.PeerInfo{ID: publisher}, Request: encodeSignal(message),
	})
	s.collect()
}

func (s *subscriber) broadcast(message broadcast) {
	s.machine.Handle(s.now, protocol.Deliver{ID: protocol.MsgID{Origin: publisher}, Body: encodeBroadcast(message)})
	s.collect()
}

func (s *subscriber) wait(d time.Duration) {
	s.now = s.now.Add(d)
	s.machine.Wake(s.now)
	s.collect()
}

// The publisher has not got the confirmation of the message, and broadcasts it when it can reach the subscriber again.
func TestAReaderThatBeginsAgainDeliversNoMessageTwice(t *testing.T) { // T1
	for silence, want := range map[time.Duration][]string{
		time.Second: {"first"},
		readerFor:   {"first", "gap"},
	} {
		s := newSubscriber()
		message := routed{route: 7, epoch: 1}
		message.request = protocol.Request{Mode: protocol.ModeDeliver, Method: "t", Payload: []byte("first")}
		s.signal(survey{"t", 7})
		s.broadcast(checkpoints{protocol.TopicStream("t"), []checkpoint{{topic: "t", route: 7, epoch: 1}}})
		s.signal(message)
		s.wait(silence)
		s.broadcast(repeat(message))
		if !slices.Equal(s.got, want) {
			t.Errorf("after a silence of %v, the subscriber has %q, want %q", silence, s.got, want)
		}
	}
}

func (*subscriber) HoldsUntil(*protocol.Dispatch, time.Time) time.Time { return time.Time{} }
