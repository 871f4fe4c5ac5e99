package rpc

import (
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// testService is a Service on node "a", which knows the nodes "b" and "c". The test is its overlay: it reads the inputs and calls Handle.
type testService struct {
	*Service
	t      *testing.T
	inputs []protocol.Input
	lastID uint64 // of calls that arrive

	onSubmit func(protocol.Input) // may be nil

	rosterMu sync.Mutex
	roster   *protocol.Roster
}

func (s *testService) Submit(in protocol.Input) {
	s.inputs = append(s.inputs, in)
	if s.onSubmit != nil {
		s.onSubmit(in)
	}
}

func (s *testService) Roster() *protocol.Roster {
	s.rosterMu.Lock()
	defer s.rosterMu.Unlock()
	return s.roster
}

func nodeID(n byte) peer.ID { return peer.ID{0: n} }

func newTestMember(n byte, name string, change ...func(*protocol.Member)) *protocol.Member {
	m := &protocol.Member{Status: protocol.StatusAlive, Entry: &protocol.Entry{ID: nodeID(n), Name: name, Started: 1, Incarnation: 1}}
	for _, f := range change {
		f(m)
	}
	return m
}

// newTestService returns a service that is closed at the end of the test.
func newTestService(t *testing.T, change ...func(*Config)) *testService {
	t.Helper()
	s := newOpenService(t, change...)
	t.Cleanup(s.Close)
	return s
}

// newOpenService returns a service that the test must close.
func newOpenService(t *testing.T, change ...func(*Config)) *testService {
	t.Helper()
	s := &testService{t: t, roster: &protocol.Roster{
		Self: nodeID(1), Revision: 1, Members: []*protocol.Member{newTestMember(1, "a"), newTestMember(2, "b"), newTestMember(3, "c")},
	}}
	cfg := Defaults()
	for _, f := range change {
		f(&cfg)
	}
	svc := New(s, cfg)
	s.Service = svc
	return s
}

// app connects an application that serves the methods.
func (s *testService) app(name string, methods ...string) *App {
	s.t.Helper()
	return s.connect(name, &starlingv1.Register{Methods: methods})
}

func (s *testService) subscriber(name string, topics ...string) *App {
	s.t.Helper()
	return s.connect(name, &starlingv1.Register{Topics: topics})
}

func (s *testService) connect(name string, r *starlingv1.Register) *App {
	s.t.Helper()
	return s.connectWith(&starlingv1.Hello{Application: name}, r)
}

func (s *testService) connectWith(hello *starlingv1.Hello, r *starlingv1.Register) *App {
	s.t.Helper()
	a, err := s.Attach(hello, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	if frames := s.take(a); len(frames) != 1 || frames[0].GetWelcome().GetName() != "a" {
		s.t.Fatalf("the first frames are %v, want a Welcome", frames)
	}
	if err := a.Register(r); err != nil {
		s.t.Fatal(err)
	}
	return a
}

// receiveCall passes a call from node "b" to the service.
func (s *testService) receiveCall(mode protocol.Mode, method string, budget time.Duration) protocol.CallID {
	s.lastID++
	id := protocol.CallID{Caller: nodeID(2), Seq: s.lastID}
	s.Handle(protocol.Dispatch{
		ID: id, From: protocol.PeerInfo{ID: nodeID(2), Name: "b"}, Budget: budget,
		Request: protocol.Request{Mode: mode, Method: method, Payload: []byte("hi")},
	})
	return id
}

// take returns all frames for the application.
func (s *testService) take(a *App) []*starlingv1.ServerFrame {
	s.t.Helper()
	frames, _ := a.Take(nil, 1000)
	return frames
}

// takeRequest returns the only frame for the application, which must be a request.
func (s *testService) takeRequest(a *App) *starlingv1.Request {
	s.t.Helper()
	frames := s.take(a)
	if len(frames) != 1 || frames[0].GetRequest() == nil {
		s.t.Fatalf("%s received %v, want one request", a.name, frames)
	}
	return frames[0].GetRequest()
}

// done returns the end of a call, which must be the last frame for the application.
func (s *testService) done(a *App) *starlingv1.CallDone {
	s.t.Helper()
	frames := s.take(a)
	if len(frames) == 0 || frames[len(frames)-1].GetDone() == nil {
		s.t.Fatalf("the frames are %v, want the end of a call", frames)
	}
	return frames[len(frames)-1].GetDone()
}

// result returns the result that the overlay got for a call. There must be exactly one.
func (s *testService) result(id protocol.CallID) protocol.Result {
	s.t.Helper()
	var found []protocol.Result
	for _, in := range s.inputs {
		if r, ok := in.(protocol.LocalResult); ok && r.ID == id {
			found = append(found, r.Result)
		}
	}
	if len(found) != 1 {
		s.t.Fatalf("call %v has %d results, want one: %v", id, len(found), found)
	}
	return found[0]
}

func (s *testService) wantResult(id protocol.CallID, v protocol.Verdict, e protocol.Executed) {
	s.t.Helper()
	if r := s.result(id); r.Outcome != v || r.Executed != e {
		s.t.Errorf("result %v, executed %v (%s): want %v, %v", r.Outcome, r.Executed, r.Reason, v, e)
	}
}

func (s *testService) wantNoResult(id protocol.CallID) {
	s.t.Helper()
	for _, in := range s.inputs {
		if r, ok := in.(protocol.LocalResult); ok && r.ID == id {
			s.t.Fatalf("call %v has a result already: %+v", id, r.Result)
		}
	}
}

func multicall(id uint32, r *starlingv1.MulticallRequest) *starlingv1.StartCall {
	return &starlingv1.StartCall{Id: id, What: &starlingv1.StartCall_Multicall{Multicall: r}}
}

func abcast(id uint32, r *starlingv1.AbcastRequest) *starlingv1.StartCall {
	return &starlingv1.StartCall{Id: id, What: &starlingv1.StartCall_Abcast{Abcast: r}}
}

// start starts a call of the application and returns what the overlay got.
func (s *testService) start(a *App, f *starlingv1.StartCall) protocol.StartCall {
	s.t.Helper()
	if err := a.start(f); err != nil {
		s.t.Fatal(err)
	}
	return s.started()
}

// started returns the call that the overlay got last, and confirms its start.
func (s *testService) started() protocol.StartCall {
	s.t.Helper()
	call, ok := s.inputs[len(s.inputs)-1].(protocol.StartCall)
	if !ok {
		s.t.Fatalf("the overlay got %T, want a call", s.inputs[len(s.inputs)-1])
	}
	s.Handle(protocol.CallStarted{Ref: call.Ref, Roster: s.roster, Targets: s.roster.Members})
	return call
}

// refusal returns the error code of a call that must not start.
func (s *testService) refusal(a *App, f *starlingv1.StartCall) api.Reason {
	s.t.Helper()
	if err := a.start(f); err != nil {
		return err.Reason
	}
	return api.Reason(s.done(a).GetFailure().GetReason())
}

// addVerdict passes the result of a node to the service.
func (s *testService) addVerdict(ref uint64, node byte, v protocol.Verdict, e protocol.Executed, payload string) {
	s.Handle(protocol.CallVerdict{
		Ref: ref, Node: nodeID(node), Verdict: v, Executed: e, Stage: protocol.StageReceived, Reason: "because",
		Result: protocol.Result{Outcome: v, Payload: []byte(payload)},
	})
}

func (s *testService) counter(name, label string) uint64 {
	for _, c := range s.Counters() {
		if c.Counter == (Counter{name, label}) {
			return c.Value
		}
	}
	return 0
}

func payload(data string) *starlingv1.Payload {
	return &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(data)}}
}

// reply sends the reply to a request.
func (s *testService) reply(a *App, id uint32, text string) (late bool) {
	s.t.Helper()
	late, err := a.Reply(&starlingv1.Reply{Id: id, Outcome: &starlingv1.Reply_Payload{Payload: payload(text)}})
	if err != nil {
		s.t.Fatal(err)
	}
	return late
}
