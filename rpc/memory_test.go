package rpc

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const budget = 1 << 20

func newLimitedService(t *testing.T) *testService {
	return newTestService(t, func(c *Config) { c.Memory = memory.New(budget) })
}

func (s *testService) wantUsed(when string, atLeast, atMost int64) {
	s.t.Helper()
	if used := s.cfg.Memory.Used(); used < atLeast || used > atMost {
		s.t.Errorf("%s: %d bytes of memory are counted, want %d to %d", when, used, atLeast, atMost)
	}
}

func TestTheMemoryOfACallIsReleasedHoweverItEnds(t *testing.T) {
	large := strings.Repeat("x", budget/10)
	request := &starlingv1.MulticallRequest{Method: "m", Payload: payload(large)}
	for name, end := range map[string]func(*testService, *App, uint64){
		"the application reads the result": func(s *testService, a *App, ref uint64) {
			s.Handle(protocol.CallDone{Ref: ref})
			s.take(a)
			s.wantUsed("while the result is written", int64(len(large)), budget)
			s.take(a)
			s.take(a)
		},
		"the application disconnects before the end": func(s *testService, a *App, ref uint64) {
			a.Detach(api.Errorf(api.ShuttingDown, "gone"))
			s.addVerdict(ref, 1, protocol.Replied, protocol.ExecutedYes, large)
			s.Handle(protocol.CallDone{Ref: ref})
		},
		"the application disconnects after the end": func(s *testService, a *App, ref uint64) {
			s.Handle(protocol.CallDone{Ref: ref})
			a.Detach(api.Errorf(api.ShuttingDown, "gone"))
		},
		"the overlay refuses the call": func(s *testService, a *App, ref uint64) {
			s.Handle(protocol.CallRefused{Ref: ref, Why: "because"})
			for range 3 {
				s.take(a)
			}
		},
		"the sidecar shuts down": func(s *testService, _ *App, _ uint64) { s.Close() },
	} {
		for kind, f := range map[string]*starlingv1.StartCall{
			"multicall": multicall(1, request), "stream": {Id: 1, What: &starlingv1.StartCall_MulticallStream{MulticallStream: request}},
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				s := newLimitedService(t)
				a := s.app("app")
				s.take(a) // releases the memory of the Welcome
				call := s.start(a, f)
				s.addVerdict(call.Ref, 2, protocol.Replied, protocol.ExecutedYes, large)
				s.wantUsed("with a request and a reply", int64(2*len(large)), budget)
				end(s, a, call.Ref)
				s.wantUsed("after the end", 0, 0)
			})
		}
	}
}

func TestAListOfEntriesIsCountedUntilTheApplicationHasIt(t *testing.T) {
	const size = budget / 10
	for name, end := range map[string]func(*testService, *App){
		"the application reads it":    func(s *testService, a *App) { s.take(a); s.take(a) },
		"the application disconnects": func(_ *testService, a *App) { a.Detach(api.Errorf(api.ShuttingDown, "gone")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLimitedService(t)
				a := s.app("app")
				s.take(a) // releases the memory of the Welcome
				s.Handle(protocol.StateChanged{Changes: []protocol.StateChange{{Owner: nodeID(2), Key: "b/k", Value: strings.Repeat("x", size)}}})
				list := &starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_ListEntries{ListEntries: &starlingv1.ListEntriesRequest{Bucket: "b"}}}
				if err := a.start(list); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				s.wantUsed("while the application has not read the list", size, budget)
				end(s, a)
				s.wantUsed("after the end", 0, 0)
			})
		})
	}
}

// appWithRequest returns an application that has received a request, and the ID of the request.
func (s *testService) appWithRequest() (a *App, id uint32) {
	a = s.app("app", "m")
	s.take(a)
	s.Handle(protocol.Dispatch{ID: protocol.CallID{Caller: nodeID(2), Seq: 1}, Budget: time.Minute, Request: protocol.Request{Mode: protocol.ModeCall, Method: "m"}})
	for _, f := range s.take(a) {
		id = max(id, f.GetRequest().GetId())
	}
	return a, id
}

func TestAReplyWithoutMemoryIsLostAndItsCallerKnowsIt(t *testing.T) {
	s := newLimitedService(t)
	a, id := s.appWithRequest()
	s.cfg.Memory.Add(budget * 9 / 8) // other requests and replies, with the reserve
	if _, err := a.Reply(&starlingv1.Reply{Id: id, Outcome: &starlingv1.Reply_Payload{Payload: payload(strings.Repeat("x", budget/10))}}); err != nil {
		t.Fatal(err)
	}
	for _, in := range s.inputs {
		if r, ok := in.(protocol.LocalResult); ok {
			if r.Result.Outcome != protocol.ResultLost || r.Result.Executed != protocol.ExecutedYes || len(r.Result.Payload) > 0 {
				t.Errorf("the result is %+v", r.Result)
			}
			return
		}
	}
	t.Error("the request has no result")
}

func TestAResultWithoutAPayloadNeedsNoMemory(t *testing.T) {
	s := newLimitedService(t)
	a, id := s.appWithRequest()
	s.cfg.Memory.Add(2 * budget)
	if _, err := a.Reply(&starlingv1.Reply{Id: id, Outcome: &starlingv1.Reply_Error{Error: &starlingv1.AppError{Code: "not_found"}}}); err != nil {
		t.Fatal(err)
	}
	r, ok := s.inputs[len(s.inputs)-1].(protocol.LocalResult)
	if !ok || r.Result.Outcome != protocol.AppError || r.Result.Code != "not_found" {
		t.Errorf("the result is %+v, want the error of the handler", r.Result)
	}
}

func TestTheMemoryOfAResponseIsReleasedWhenItIsWritten(t *testing.T) {
	s := newLimitedService(t)
	ctx, release := s.HoldResponse(t.Context(), 0)
	s.onSubmit = func(in protocol.Input) {
		if call, ok := in.(protocol.StartCall); ok {
			go func() {
				s.Handle(protocol.CallStarted{Ref: call.Ref, Roster: s.roster, Targets: s.roster.Members})
				s.addVerdict(call.Ref, 2, protocol.Replied, protocol.ExecutedYes, strings.Repeat("x", 1000))
				s.Handle(protocol.CallDone{Ref: call.Ref})
			}()
		}
	}
	if _, err := s.Multicall(ctx, &starlingv1.MulticallRequest{Method: "m"}); err != nil {
		t.Fatal(err)
	}
	s.wantUsed("before the response is written", 2000, 3000)
	release()
	s.wantUsed("after the response is written", 0, 0)

	gone, cancel := context.WithCancel(t.Context())
	cancel()
	s.onSubmit = nil
	if _, err := s.Multicall(gone, &starlingv1.MulticallRequest{Method: "m", Payload: payload("hi")}); err == nil {
		t.Error("a call succeeded although its caller was gone")
	}
}

func TestWithoutMemoryLargePayloadsAreRejectedWithTheLimit(t *testing.T) {
	s := newLimitedService(t)
	a := s.app("app", "m")
	call := s.start(a, multicall(1, &starlingv1.MulticallRequest{Method: "m"}))
	quarter := strings.Repeat("x", budget/4)
	s.addVerdict(call.Ref, 1, protocol.Replied, protocol.ExecutedYes, quarter)
	s.addVerdict(call.Ref, 2, protocol.Replied, protocol.ExecutedYes, quarter)
	s.addVerdict(call.Ref, 3, protocol.Replied, protocol.ExecutedYes, "small")

	if err := a.start(multicall(2, &starlingv1.MulticallRequest{Method: "m", Payload: payload(quarter)})); err != nil {
		t.Fatal(err)
	}
	if f := s.done(a).GetFailure(); f.GetReason() != "OVERLOADED" || !strings.Contains(f.GetMessage(), "1 MiB") || !strings.Contains(f.GetMessage(), "GOMEMLIMIT") {
		t.Errorf("a call without memory: %v", f)
	}
	s.cfg.Memory.Add(2 * budget) // other work
	s.wantResult(s.receiveCall(protocol.ModeCall, "m", DefaultTimeout), protocol.Overloaded, protocol.ExecutedNo)

	s.Handle(protocol.CallDone{Ref: call.Ref})
	verdicts := s.done(a).GetMulticall().GetVerdicts()
	if v := verdicts[1]; v.GetVerdict() != "result_lost" || v.GetExecuted() != "yes" || !strings.Contains(v.GetReason(), "GOMEMLIMIT") {
		t.Errorf("the reply without memory is %v", v)
	}
	if verdicts[0].GetVerdict() != "replied" || verdicts[2].GetVerdict() != "replied" {
		t.Errorf("other replies are lost as well: %v", verdicts)
	}
}

func TestApplicationsThatHangLeaveMemoryForOthers(t *testing.T) {
	const size = budget / 16
	large := strings.Repeat("x", size)
	send := func(s *testService, n int, in func(id protocol.CallID) protocol.Output) {
		for range n {
			s.lastID++
			s.Handle(in(protocol.CallID{Caller: nodeID(2), Seq: s.lastID}))
		}
	}
	request := func(id protocol.CallID) protocol.Output {
		return protocol.Dispatch{ID: id, Budget: time.Second, Request: protocol.Request{Mode: protocol.ModeCall, Method: "m", Payload: []byte(large)}}
	}
	message := func(protocol.CallID) protocol.Output {
		return protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2)}, Body: protocol.CastBody{Method: "t", Payload: []byte(large)}}
	}
	oneWay := func(protocol.CallID) protocol.Output {
		return protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2)}, Body: protocol.CastBody{Method: "/m", Payload: []byte(large)}}
	}
	confirmed := func(id protocol.CallID) protocol.Output {
		return protocol.Dispatch{ID: id, Budget: time.Second, Request: protocol.Request{Mode: protocol.ModeDeliverHandler, Method: "t", Payload: []byte(large)}}
	}
	for name, hang := range map[string]func(*testService, []*App){
		"it does not read its requests": func(s *testService, _ []*App) { send(s, 20, request) },
		"it does not reply": func(s *testService, apps []*App) {
			for range 20 {
				send(s, 1, request)
				for _, a := range apps {
					s.take(a)
				}
			}
		},
		"it does not read one-way requests":   func(s *testService, _ []*App) { send(s, 20, oneWay) },
		"it does not read messages":           func(s *testService, _ []*App) { send(s, 20, message) },
		"it does not read confirmed messages": func(s *testService, _ []*App) { send(s, 20, confirmed) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLimitedService(t)
				var apps []*App
				for range 8 {
					apps = append(apps, s.connect("hangs", &starlingv1.Register{Methods: []string{"m"}, Topics: []string{"t"}}))
				}
				hang(s, apps)
				time.Sleep(2 * time.Second) // the deadlines of the requests
				synctest.Wait()
				for _, a := range apps {
					if len(a.Ready()) > 0 && name == "it does not reply" {
						s.take(a)
					}
				}
				if !s.cfg.Memory.Fits(size) {
					t.Errorf("after the deadline, there is no memory for a call: %v", s.cfg.Memory)
				}
				healthy := s.subscriber("healthy", "t")
				send(s, 1, message)
				if frames := s.take(healthy); len(frames) != 1 || frames[0].GetEvent().GetGap() != 0 {
					t.Errorf("another application received %v, want the message", frames)
				}
				for _, a := range append(apps, healthy) {
					a.Detach(api.Errorf(api.ShuttingDown, "gone"))
					if a.events.Parts() != 0 {
						t.Errorf("%d bytes of payloads are counted for an application that is gone", a.events.Parts())
					}
				}
				s.wantUsed("without applications", 0, 0)
				if s.events.Bytes() != 0 {
					t.Errorf("%d bytes of events are counted without applications", s.events.Bytes())
				}
				s.Close()
			})
		})
	}
}

func TestAnApplicationThatLosesRequestsReceivesNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.app("poll", "m")
		for range requestsDefault {
			s.receiveCall(protocol.ModeCall, "m", time.Second)
		}
		lost := s.take(a)
		id := s.receiveCall(protocol.ModeCall, "m", time.Second)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if r := s.result(id); r.Executed != protocol.ExecutedNo || !strings.Contains(r.Reason, "has not replied to 64 earlier requests") {
			t.Errorf("the result of a request that the application cannot receive: %v", r)
		}
		a.EndOverdue()
		if a.requests.running != requestsDefault {
			t.Error("requests ended before the application had time to reply")
		}
		time.Sleep(overdueAfter)
		a.EndOverdue()
		s.receiveCall(protocol.ModeCall, "m", time.Second)
		s.takeRequest(a)
		if !s.reply(a, lost[0].GetRequest().GetId(), "late") {
			t.Error("a reply after the end of its request was accepted")
		}
		s.Close()
	})
}
