package rpc

import (
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestOneApplicationOfANodeReceivesACall(t *testing.T) {
	s := newTestService(t)
	apps, received := []*App{s.app("one", "m"), s.app("two", "m")}, 0
	for range 4 {
		id := s.receiveCall(protocol.ModeCall, "m", time.Hour)
		for _, a := range apps {
			for _, f := range s.take(a) {
				received++
				s.reply(a, f.GetRequest().GetId(), "ok")
			}
		}
		s.wantResult(id, protocol.Replied, protocol.ExecutedYes)
	}
	if received != 4 {
		t.Errorf("the applications received %d requests for 4 calls", received)
	}
}

func TestTheApplicationWithTheFewestRequestsReceivesTheNext(t *testing.T) {
	s := newTestService(t)
	a, b := s.app("one", "m"), s.app("two", "m")
	for range 6 {
		s.receiveCall(protocol.ModeCall, "m", time.Hour)
	}
	if x, y := len(s.take(a)), len(s.take(b)); x != 3 || y != 3 {
		t.Errorf("%d and %d requests, want 3 each", x, y)
	}
}

func TestOnlyAnApplicationThatWaitsReceivesRequests(t *testing.T) {
	s := newTestService(t)
	a, b := s.app("crashed", "m"), s.app("restarted", "m")
	a.SetWaiting(false)
	for range 4 {
		s.receiveCall(protocol.ModeCall, "m", time.Hour)
	}
	if n := len(s.take(b)); n != 4 {
		t.Errorf("the application that waits received %d of 4 requests", n)
	}
	b.SetWaiting(false)
	s.receiveCall(protocol.ModeCall, "m", time.Hour) // it waits for the first application that is ready
	s.receiveCall(protocol.ModeCall, "m", time.Hour)
	b.SetWaiting(true)
	s.takeRequest(b)
	b.SetWaiting(true)
	s.takeRequest(b)
	c := s.app("a session", "m")
	a.SetWaiting(false)
	if n := len(s.take(a)) + len(s.take(c)); n != 0 {
		t.Errorf("%d requests were received twice", n)
	}
}

func TestARejectedRequestIsNotExecuted(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.QueueBytes, c.MessageMax = 4096, 1024 })
	full := s.app("full", "full")
	full.requests.credit = 1
	for range 62 { // of 2 + frameSize bytes
		s.receiveCall(protocol.ModeCall, "full", time.Hour)
	}
	for _, c := range []struct {
		name, method string
		budget       time.Duration
		verdict      protocol.Verdict
		reason       string
	}{
		{"no application serves the method", "none", time.Hour, protocol.NoHandler, "it has handlers for full"},
		{"unknown built-in method", "starling.none", time.Hour, protocol.NoHandler, "no built-in method starling.none"},
		{"full queue", "full", time.Hour, protocol.Overloaded, "full"},
		{"no time left", "full", 0, protocol.Rejected, "after the caller's deadline"},
	} {
		id := s.receiveCall(protocol.ModeCall, c.method, c.budget)
		s.wantResult(id, c.verdict, protocol.ExecutedNo)
		if r := s.result(id); !strings.Contains(r.Reason, c.reason) {
			t.Errorf("%s: the reason %q does not contain %q", c.name, r.Reason, c.reason)
		}
	}
	s.Drain(true)
	id := s.receiveCall(protocol.ModeCall, "full", time.Hour)
	s.wantResult(id, protocol.Rejected, protocol.ExecutedNo)
	if up := s.inputs[len(s.inputs)-2].(protocol.UpdateSelf); !up.Draining {
		t.Error("draining was not announced")
	}
}

func TestPingNeedsNoApplication(t *testing.T) {
	s := newTestService(t)
	id := s.receiveCall(protocol.ModeCall, PingMethod, time.Hour)
	s.wantResult(id, protocol.Replied, protocol.ExecutedYes)
	if got := string(s.result(id).Payload); got != "hi" {
		t.Errorf("the reply is %q, want the payload of the request", got)
	}
}

func TestARequestThatIsInTheQueueAtItsDeadlineNeverRuns(t *testing.T) { // M6
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.app("slow", "m")
		a.requests.credit = 1
		s.receiveCall(protocol.ModeCall, "m", time.Minute)
		late := s.receiveCall(protocol.ModeCall, "m", time.Second)
		first := s.takeRequest(a)
		time.Sleep(time.Second)
		synctest.Wait()
		s.wantResult(late, protocol.TimedOut, protocol.ExecutedNo)
		s.reply(a, first.GetId(), "")
		if frames := s.take(a); len(frames) > 0 {
			t.Errorf("the application received it: %v", frames)
		}
		s.Close()
	})
}

func TestARequestIsNotSentAfterItsDeadlineEvenIfTheTimerIsLate(t *testing.T) { // M6
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.app("slow", "m")
		id := s.receiveCall(protocol.ModeCall, "m", time.Second)
		s.expiry.Stop()
		time.Sleep(time.Second)
		if frames := s.take(a); len(frames) > 0 {
			t.Errorf("the application received it: %v", frames)
		}
		s.wantResult(id, protocol.TimedOut, protocol.ExecutedNo)
	})
}

func TestTheApplicationIsInformedWhenACallIsCanceled(t *testing.T) {
	s := newTestService(t)
	a := s.app("app", "m")
	a.requests.credit = 1
	running := s.receiveCall(protocol.ModeCall, "m", time.Minute)
	waiting := s.receiveCall(protocol.ModeCall, "m", time.Minute)
	r := s.takeRequest(a)
	s.Handle(protocol.CancelDispatch{ID: running, Why: "enough"})
	s.Handle(protocol.CancelDispatch{ID: waiting, Why: "enough"})
	s.wantResult(waiting, protocol.TimedOut, protocol.ExecutedNo)
	s.wantNoResult(running)
	frames := s.take(a)
	if len(frames) != 1 || frames[0].GetCancel().GetId() != r.GetId() || frames[0].GetCancel().GetReason() != "enough" {
		t.Fatalf("the application received %v, want the cancel", frames)
	}
	if !s.reply(a, r.GetId(), "") {
		t.Error("the reply was not reported as late")
	}
	s.wantResult(running, protocol.Replied, protocol.ExecutedYes)
	if !s.reply(a, r.GetId(), "") || s.counter("dropped", "reply_without_request") != 1 {
		t.Error("a second reply was accepted")
	}
}

func TestADisconnectedApplicationLeavesNothingBehind(t *testing.T) { // M9
	s := newTestService(t)
	a, b := s.app("first", "m"), s.app("second", "other")
	a.requests.credit = 1
	running := s.receiveCall(protocol.ModeCall, "m", time.Minute)
	waiting := s.receiveCall(protocol.ModeCall, "m", time.Minute)
	s.takeRequest(a)
	if err := b.Register(&starlingv1.Register{Methods: []string{"m"}}); err != nil {
		t.Fatal(err)
	}
	own := s.start(a, multicall(7, &starlingv1.MulticallRequest{Method: "x"}))
	a.Detach(api.Errorf(api.ShuttingDown, "gone"))
	s.wantResult(running, protocol.HandlerGone, protocol.ExecutedMaybe)
	s.wantNoResult(waiting)
	s.reply(b, s.takeRequest(b).GetId(), "") // the first application never received it
	s.wantResult(waiting, protocol.Replied, protocol.ExecutedYes)
	canceled := false
	for _, in := range s.inputs {
		c, ok := in.(protocol.CancelCall)
		canceled = canceled || ok && c.Ref == own.Ref
	}
	if !canceled {
		t.Error("its own call was not canceled")
	}
	if _, err := a.Take(nil, 10); err == nil {
		t.Error("Take does not return why the application was detached")
	}
	if g := s.Gauges(); g.Requests != 0 || g.QueuedBytes != 0 || g.Applications != 1 {
		t.Errorf("afterwards: %+v", g)
	}
}

func TestTheSizeOfAReplyIsLimited(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.MessageMax = 1024 })
	a := s.app("app", "m")
	id := s.receiveCall(protocol.ModeCall, "m", time.Hour)
	s.reply(a, s.takeRequest(a).GetId(), strings.Repeat("x", 1025))
	s.wantResult(id, protocol.ResultLost, protocol.ExecutedYes)
}

func errorReply(id uint32, code, message string) *starlingv1.Reply {
	return &starlingv1.Reply{Id: id, Outcome: &starlingv1.Reply_Error{Error: &starlingv1.AppError{Code: code, Message: message, Details: payload("k")}}}
}

func TestTheErrorOfAHandlerIsNotChanged(t *testing.T) {
	s := newTestService(t)
	a := s.app("app", "m")
	id := s.receiveCall(protocol.ModeCall, "m", time.Hour)
	if _, err := a.Reply(errorReply(s.takeRequest(a).GetId(), "gone", "no such key")); err != nil {
		t.Fatal(err)
	}
	if r := s.result(id); r.Outcome != protocol.AppError || r.Code != "gone" || r.Reason != "no such key" || string(r.Payload) != "k" || r.Executed != protocol.ExecutedYes {
		t.Errorf("got %+v", r)
	}
}

func TestALongErrorKeepsItsEnd(t *testing.T) {
	s := newTestService(t)
	a := s.app("app", "m")
	id := s.receiveCall(protocol.ModeCall, "m", time.Hour)
	traceback := "Traceback" + strings.Repeat("\n  File", 1000) + "KeyError"
	if _, err := a.Reply(errorReply(s.takeRequest(a).GetId(), "error", traceback)); err != nil {
		t.Fatal(err)
	}
	got := s.result(id).Reason
	if len(got) > protocol.MaxValue || !strings.HasPrefix(got, "Traceback") || !strings.HasSuffix(got, "KeyError") {
		t.Errorf("got %q", got)
	}
}

// A handler that uses its context returns "context canceled" when the caller's time is over, and some return nothing. Neither is a result
// of the application.
func TestAHandlerThatGivesUpAtTheDeadlineHasTimedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.app("app", "m")
		for _, reply := range []func(uint32) *starlingv1.Reply{
			func(id uint32) *starlingv1.Reply { return errorReply(id, "error", "context canceled") },
			func(id uint32) *starlingv1.Reply { return &starlingv1.Reply{Id: id} },
		} {
			canceled := s.receiveCall(protocol.ModeCall, "m", time.Minute)
			r := s.takeRequest(a)
			s.Handle(protocol.CancelDispatch{ID: canceled, Why: "timeout"})
			_, _ = a.Reply(reply(r.GetId()))
			s.wantResult(canceled, protocol.TimedOut, protocol.ExecutedMaybe)
			s.take(a) // the cancel
			expired := s.receiveCall(protocol.ModeCall, "m", time.Second)
			r = s.takeRequest(a)
			time.Sleep(time.Second)
			_, _ = a.Reply(reply(r.GetId()))
			if got := s.result(expired); got.Outcome != protocol.TimedOut || got.Executed != protocol.ExecutedMaybe || got.Stage != protocol.StageStarted {
				t.Errorf("got %+v", got)
			}
		}
		s.Close()
	})
}

func TestACastIsConfirmedBeforeItRuns(t *testing.T) {
	s := newTestService(t)
	a := s.app("app", "m")
	id := s.receiveCall(protocol.ModeCast, "m", time.Hour)
	s.wantResult(id, protocol.Replied, protocol.ExecutedMaybe)
	r := s.takeRequest(a)
	if !r.GetOneWay() {
		t.Error("the request is not marked as one-way")
	}
	s.reply(a, r.GetId(), "")
	a.Detach(api.Errorf(api.ShuttingDown, "gone"))
	s.wantResult(id, protocol.Replied, protocol.ExecutedMaybe)
}

func TestAConfirmedAbcastWaitsForAllSubscribers(t *testing.T) {
	for _, c := range []struct {
		name     string
		second   func(*testService, *App, uint32)
		verdict  protocol.Verdict
		executed protocol.Executed
	}{
		{"both confirm", func(s *testService, a *App, id uint32) { s.reply(a, id, "") }, protocol.Replied, protocol.ExecutedYes},
		{"one fails", func(_ *testService, a *App, id uint32) { _, _ = a.Reply(errorReply(id, "", "")) }, protocol.AppError, protocol.ExecutedYes},
		{"one disconnects", func(_ *testService, a *App, _ uint32) { a.Detach(api.Errorf(api.ShuttingDown, "gone")) }, protocol.HandlerGone, protocol.ExecutedMaybe},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newTestService(t)
			a, b := s.subscriber("one", "t"), s.subscriber("two", "t")
			id := s.receiveCall(protocol.ModeDeliverHandler, "t", time.Hour)
			x, y := s.take(a)[0].GetEvent(), s.take(b)[0].GetEvent()
			s.reply(a, x.GetId(), "")
			s.wantNoResult(id)
			c.second(s, b, y.GetId())
			s.wantResult(id, c.verdict, c.executed)
		})
	}
	s := newTestService(t)
	s.wantResult(s.receiveCall(protocol.ModeDeliver, "t", time.Hour), protocol.NoHandler, protocol.ExecutedNo)
	a := s.subscriber("one", "t")
	s.wantResult(s.receiveCall(protocol.ModeDeliver, "t", time.Hour), protocol.Replied, protocol.ExecutedMaybe)
	if e := s.take(a)[0].GetEvent(); e.GetId() != 0 || e.GetOrigin() != "b" {
		t.Errorf("got %v", e)
	}
}

func TestBroadcastsReachSubscribersAndHandlers(t *testing.T) {
	s := newTestService(t)
	a, b, c := s.subscriber("one", "t"), s.subscriber("two", "t"), s.app("three", "m")
	id := protocol.MsgID{Origin: nodeID(2), Seq: 1}
	s.Handle(protocol.Deliver{ID: id, Body: protocol.CastBody{Method: "t", Payload: []byte("x")}})
	s.Handle(protocol.Deliver{ID: id, Body: protocol.CastBody{Method: "other"}})
	s.Handle(protocol.Deliver{ID: id, Body: protocol.CastBody{Method: "/m", Payload: []byte("y")}})
	s.Handle(protocol.Gap{Origin: nodeID(3), Stream: protocol.TopicStream("t"), Count: 4})
	for _, app := range []*App{a, b} {
		frames := s.take(app)
		if len(frames) != 2 || frames[0].GetEvent().GetOrigin() != "b" || frames[1].GetEvent().GetGap() != 4 || frames[1].GetEvent().GetOrigin() != "c" {
			t.Errorf("a subscriber received %v", frames)
		}
	}
	if r := s.takeRequest(c); !r.GetOneWay() || string(r.GetPayload().GetData()) != "y" || r.GetCaller() != "b" {
		t.Errorf("the handler received %v", r)
	}
}

// The sidecar restarts, and its application subscribes again before the new process has joined the cluster.
func TestASubscriberReceivesAGapWhenItsNodeJoins(t *testing.T) {
	s := newTestService(t)
	a := s.subscriber("cache", "t")
	connect := func(node byte, link protocol.LinkID) {
		s.Handle(protocol.NeighborUp{Peer: protocol.PeerInfo{ID: nodeID(node)}, Link: link})
	}
	wantGaps := func(when string, want int) {
		t.Helper()
		frames := s.take(a)
		if len(frames) != want || want == 1 && frames[0].GetEvent().GetGap() == 0 {
			t.Errorf("%s: got %v, want %d gaps", when, frames, want)
		}
	}
	connect(2, 1)
	wantGaps("after the first connection", 1)
	connect(3, 2)
	wantGaps("after the second connection", 0)
	s.Handle(protocol.NeighborDown{Peer: nodeID(2), Link: 1})
	s.Handle(protocol.NeighborDown{Peer: nodeID(3), Link: 2})
	connect(2, 3)
	wantGaps("after a new connection, on which the overlay learns what it has missed", 0)
}

func TestTheNodeAnnouncesWhatItServes(t *testing.T) {
	s := newTestService(t)
	a := s.app("one", "y", "x", "x")
	if err := a.Register(&starlingv1.Register{Methods: []string{"x", "y"}, Topics: []string{"t"}, Groups: []string{"g"}}); err != nil {
		t.Fatal(err)
	}
	up := s.inputs[len(s.inputs)-1].(protocol.UpdateSelf)
	if strings.Join(up.Handlers, " ") != "x y" || strings.Join(up.Groups, " ") != "g" || up.Streams&(1<<protocol.TopicStream("t")) == 0 {
		t.Errorf("announced %+v", up)
	}
	for _, name := range []string{"", "/x", "starling.x", "a\nb", strings.Repeat("x", 255), "\xff"} {
		if err := a.Register(&starlingv1.Register{Methods: []string{name}}); err == nil || err.Reason != api.BadRequest {
			t.Errorf("method %q: %v", name, err)
		}
	}
	a.Detach(api.Errorf(api.ShuttingDown, "gone"))
	if up := s.inputs[len(s.inputs)-1].(protocol.UpdateSelf); len(up.Handlers)+len(up.Groups) > 0 || up.Streams != 0 {
		t.Errorf("announced after the end: %+v", up)
	}
}

func TestARequestThatWasNotReceivedCannotGetAReply(t *testing.T) { // S4, M5
	s := newTestService(t)
	a := s.app("guesser", "m")
	id := s.receiveCall(protocol.ModeCall, "m", time.Minute)
	if !s.reply(a, 1, "guessed") {
		t.Error("the reply was accepted")
	}
	s.wantNoResult(id)
	s.reply(a, s.takeRequest(a).GetId(), "known")
	if got := string(s.result(id).Payload); got != "known" {
		t.Errorf("got %q", got)
	}
}

func TestAnOpenRequestKeepsItsIDWhenTheNumbersBeginAgain(t *testing.T) {
	s := newTestService(t)
	a := s.app("app", "m")
	s.receiveCall(protocol.ModeCall, "m", time.Minute)
	first := s.takeRequest(a)
	a.lastID = math.MaxUint32
	s.receiveCall(protocol.ModeCall, "m", time.Minute)
	if next := s.takeRequest(a); first.GetId() != 1 || next.GetId() != 2 {
		t.Errorf("the IDs are %d and %d, want 1 and 2", first.GetId(), next.GetId())
	}
}

func TestRequestsWithoutAReplyInTimeAreCounted(t *testing.T) {
	s := newTestService(t)
	a := s.app("slow", "m")
	a.requests.credit = 2
	late, canceled, waiting := s.receiveCall(protocol.ModeCall, "m", time.Hour), s.receiveCall(protocol.ModeCall, "m", time.Hour), s.receiveCall(protocol.ModeCall, "m", time.Hour)
	s.take(a)
	s.Handle(protocol.CancelDispatch{ID: late, Why: protocol.DeadlinePassed})
	s.Handle(protocol.CancelDispatch{ID: canceled, Why: "canceled by the caller"})
	s.Handle(protocol.CancelDispatch{ID: waiting, Why: protocol.DeadlinePassed})
	if got := s.Overdue(); got != (Overdue{2, "m of the application slow"}) {
		t.Errorf("got %+v", got)
	}
}

// Text that is not valid UTF-8 could not be sent to operators.
func TestALongTextIsNotCutInsideALetter(t *testing.T) {
	for n := range 20 {
		if got := truncate(strings.Repeat("é", 20), 10+n); !utf8.ValidString(got) || len(got) > 10+n {
			t.Errorf("limit %d: %q has %d bytes", 10+n, got, len(got))
		}
	}
}
