package rpc

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAMulticallReturnsTheResultOfEachTarget(t *testing.T) {
	s := newTestService(t)
	a := s.app("app")
	call := s.start(a, multicall(1, &starlingv1.MulticallRequest{Method: "m"}))
	s.addVerdict(call.Ref, 3, protocol.Replied, protocol.ExecutedYes, "C")
	s.addVerdict(call.Ref, 1, protocol.AppError, protocol.ExecutedYes, "")
	s.addVerdict(call.Ref, 2, protocol.Unreachable, protocol.ExecutedMaybe, "")
	s.Handle(protocol.CallVerdict{Ref: call.Ref, Node: nodeID(9), Verdict: protocol.Replied, Executed: protocol.ExecutedYes, Extra: true})
	s.Handle(protocol.CallDone{Ref: call.Ref, Late: 2})
	got := s.done(a).GetMulticall()
	for i, want := range [][3]string{{"a", "app_error", "yes"}, {"b", "unreachable", "maybe"}, {"c", "replied", "yes"}} {
		if v := got.GetVerdicts()[i]; [3]string{v.GetName(), v.GetVerdict(), v.GetExecuted()} != want {
			t.Errorf("result %d is %v, want %v", i, v, want)
		}
	}
	if n := got.GetSummary(); len(got.GetExtra()) != 1 || !got.GetExtra()[0].GetExtra() || n.GetAsked() != 3 || n.GetReplied() != 1 || n.GetExecutedYes() != 2 || n.GetExecutedMaybe() != 1 {
		t.Errorf("extra results %v, summary %v", got.GetExtra(), n)
	}
	if s.counter("dropped", "late_result") != 2 || s.counter("verdict", "unreachable") != 1 {
		t.Errorf("counters %v", s.Counters())
	}
}

func TestAStreamedMulticallSendsResultsImmediately(t *testing.T) {
	s := newTestService(t)
	a := s.app("app")
	call := s.start(a, &starlingv1.StartCall{Id: 5, What: &starlingv1.StartCall_MulticallStream{MulticallStream: &starlingv1.MulticallRequest{Method: "m"}}})
	s.addVerdict(call.Ref, 3, protocol.Replied, protocol.ExecutedYes, "C")
	if frames := s.take(a); len(frames) != 1 || frames[0].GetVerdict().GetId() != 5 || frames[0].GetVerdict().GetVerdict().GetName() != "c" {
		t.Fatalf("got %v", frames)
	}
	s.Handle(protocol.CallDone{Ref: call.Ref})
	if end := s.done(a).GetMulticallStream(); end.GetSummary().GetReplied() != 1 {
		t.Errorf("the end is %v", end)
	}
	if g := s.Gauges(); g.QueuedBytes != 0 || g.Calls != 0 {
		t.Errorf("after the end: %+v", g)
	}
}

// On the real clock, the timer that announces the end of a call could add an input at any point.
func TestAbcastUsesTheModeForItsConfirmation(t *testing.T) { synctest.Test(t, checkModesOfAbcasts) }

func checkModesOfAbcasts(t *testing.T) {
	s := newTestService(t)
	a := s.app("app")
	for _, c := range []struct {
		request  *starlingv1.AbcastRequest
		mode     protocol.Mode
		executed string
	}{
		{&starlingv1.AbcastRequest{Method: "m", Confirm: "node"}, protocol.ModeCast, "maybe"},
		{&starlingv1.AbcastRequest{Method: "m", Confirm: "handler"}, protocol.ModeCall, "yes"},
		{&starlingv1.AbcastRequest{Topic: "t", Confirm: "node"}, protocol.ModeDeliver, "maybe"},
		{&starlingv1.AbcastRequest{Topic: "t", Confirm: "handler"}, protocol.ModeDeliverHandler, "yes"},
	} {
		call := s.startAbcast(a, c.request)
		if call.Request.Mode != c.mode {
			t.Errorf("%v: mode %v, want %v", c.request, call.Request.Mode, c.mode)
		}
		s.addVerdict(call.Ref, 2, protocol.Replied, protocol.ExecutedYes, "")
		s.Handle(protocol.CallDone{Ref: call.Ref})
		if v := s.done(a).GetAbcast().GetVerdicts()[0]; v.GetVerdict() != "delivered" || v.GetExecuted() != c.executed {
			t.Errorf("%v: %v", c.request, v)
		}
	}
	for topic, r := range map[string]*starlingv1.AbcastRequest{"/m": {Method: "m"}, "t": {Topic: "t", Confirm: "none"}} {
		if err := a.start(abcast(9, r)); err != nil {
			t.Fatal(err)
		}
		p, ok := s.inputs[len(s.inputs)-1].(protocol.Publish)
		if !ok || p.Body.Method != topic {
			t.Errorf("the overlay got %+v, want a message with the topic %s", s.inputs[len(s.inputs)-1], topic)
		}
		s.Handle(protocol.Published{Ref: p.Ref})
		s.done(a)
	}
	if c := s.startAbcast(a, &starlingv1.AbcastRequest{Topic: "t", Targets: &starlingv1.Selector{Zone: "z"}}); c.Request.Mode != protocol.ModeDeliver || c.Select.Zone != "z" {
		t.Errorf("an abcast to a zone without confirmation is %+v", c)
	}
	if end := s.done(a).GetAbcast(); end.GetSummary() != nil || end.GetSnapshot().GetSize() != 3 {
		t.Errorf("its response is %v, want only the snapshot", end)
	}
}

func TestACallEndsBeforeTheDeadlineOfItsCaller(t *testing.T) {
	s := newTestService(t)
	a := s.app("app")
	for i, text := range []string{"1ms", "100ms", "5s", "10m"} {
		call := s.start(a, multicall(uint32(i), &starlingv1.MulticallRequest{Method: "m", Timeout: text}))
		timeout, _ := time.ParseDuration(text)
		if left := timeout - call.Budget; left <= 0 || left > 250*time.Millisecond || call.Budget < timeout/2 {
			t.Errorf("timeout %v: budget %v", timeout, call.Budget)
		}
	}
}

func TestOpenCallsAreLimited(t *testing.T) { // M8
	s := newTestService(t, func(c *Config) { c.CallsMax, c.AppCallsMax, c.CastsPerSecond = 3, 2, 2 })
	a, b := s.app("one"), s.app("two")
	r := &starlingv1.MulticallRequest{Method: "m"}
	s.start(a, multicall(1, r))
	s.start(a, multicall(2, r))
	if got := s.refusal(a, multicall(3, r)); got != api.TooManyCalls {
		t.Errorf("a third call of one application: %v", got)
	}
	s.start(b, multicall(1, r))
	if got := s.refusal(b, multicall(2, r)); got != api.TooManyCalls {
		t.Errorf("a fourth call in total: %v", got)
	}
	if got := s.refusal(b, multicall(1, r)); got != api.BadFrame {
		t.Errorf("an ID that is in use: %v", got)
	}
	if s.counter("refused", "TOO_MANY_CALLS") != 2 {
		t.Errorf("counters %v", s.Counters())
	}
}

func TestCastsPerSecondAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t, func(c *Config) { c.CastsPerSecond = 2 })
		cast := func() error {
			_, err := s.Cast(t.Context(), &starlingv1.CastRequest{Method: "m", Target: &starlingv1.CastRequest_Node{Node: "b"}})
			return err
		}
		began := time.Now()
		for i, want := range []time.Duration{0, 0, 500 * time.Millisecond, time.Second} {
			if err := cast(); err != nil || time.Since(began) != want {
				t.Errorf("cast %d was accepted after %v, want %v: %v", i, time.Since(began), want, err)
			}
		}
		time.Sleep(2 * time.Second) // allows a new burst
		refusals := make(chan error, 10)
		for range cap(refusals) { // these do not wait for each other
			go func() { refusals <- cast() }()
		}
		refused := 0
		for range cap(refusals) {
			if err, ok := errors.AsType[*api.Error](<-refusals); ok && err.Reason == api.CastsTooFast {
				refused++
			}
		}
		if refused != 5 { // two at once, two in the next second, and one more
			t.Errorf("%d of 10 casts were refused", refused)
		}
	})
}

func TestAnAbcastIsAcceptedWhenTheOverlayHasAcceptedIt(t *testing.T) {
	for _, refusal := range []string{"", "too many broadcasts per second"} {
		s := newTestService(t)
		a := s.app("app")
		if err := a.start(abcast(1, &starlingv1.AbcastRequest{Topic: "t"})); err != nil {
			t.Fatal(err)
		}
		if frames := s.take(a); len(frames) != 0 {
			t.Fatalf("the application received %v before the overlay accepted the abcast", frames)
		}
		p, _ := s.inputs[len(s.inputs)-1].(protocol.Publish)
		s.Handle(protocol.Published{Ref: p.Ref, Err: refusal})
		f := s.done(a).GetFailure()
		if refusal == "" && f != nil {
			t.Errorf("accepted, but the response is %v", f)
		}
		if refusal != "" && (f.GetReason() != "CASTS_TOO_FAST" || !strings.Contains(f.GetMessage(), refusal) || s.counter("refused", "CASTS_TOO_FAST") != 1) {
			t.Errorf("refused, but the response is %v; counters %v", f, s.Counters())
		}
		s.Handle(protocol.Published{Ref: p.Ref, Err: refusal})
		if g := s.Gauges(); g.Calls != 0 || len(s.take(a)) != 0 {
			t.Errorf("after the end: %+v", g)
		}
	}
}

func TestRepliesOverTheLimitAreReportedAsLost(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.MessageMax, c.ReplyBytes, c.QueueBytes = 1024, 1024, 4096 })
	a := s.app("app")
	call := s.start(a, multicall(1, &starlingv1.MulticallRequest{Method: "m"}))
	s.addVerdict(call.Ref, 1, protocol.Replied, protocol.ExecutedYes, strings.Repeat("x", 600))
	s.addVerdict(call.Ref, 2, protocol.Replied, protocol.ExecutedYes, strings.Repeat("x", 600))
	s.Handle(protocol.CallDone{Ref: call.Ref})
	if v := s.done(a).GetMulticall().GetVerdicts()[1]; v.GetVerdict() != "result_lost" || v.GetExecuted() != "yes" || v.GetReason() == "" || v.GetPayload() != nil {
		t.Errorf("got %v", v)
	}
}

// inBackground makes a multicall that does not end by itself.
func (s *testService) inBackground(ctx context.Context, f func(context.Context) error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f(ctx) }()
	synctest.Wait()
	return result
}

func (s *testService) multicallOrAbcast(topic string) func(context.Context) error {
	return func(ctx context.Context) error {
		if topic != "" {
			_, err := s.Abcast(ctx, &starlingv1.AbcastRequest{Topic: topic})
			return err
		}
		_, err := s.Multicall(ctx, &starlingv1.MulticallRequest{Method: "m"})
		return err
	}
}

func TestAUnaryCallIsCanceledWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		ctx, cancel := context.WithCancel(t.Context())
		result := s.inBackground(ctx, s.multicallOrAbcast(""))
		call := s.started()
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		if c, ok := s.inputs[len(s.inputs)-1].(protocol.CancelCall); !ok || c.Ref != call.Ref {
			t.Errorf("the overlay got %v", s.inputs[len(s.inputs)-1])
		}
		s.addVerdict(call.Ref, 2, protocol.Abandoned, protocol.ExecutedMaybe, "")
		s.Handle(protocol.CallDone{Ref: call.Ref})
		if g := s.Gauges(); g.Calls != 0 {
			t.Errorf("after the end: %+v", g)
		}
	})
}

func TestAnAbcastWhoseCallerIsGoneIsSentAnyway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		ctx, cancel := context.WithCancel(t.Context())
		result := s.inBackground(ctx, s.multicallOrAbcast("t"))
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		p, _ := s.inputs[len(s.inputs)-2].(protocol.Publish) // before the cancellation
		s.Handle(protocol.Published{Ref: p.Ref})
		if g := s.Gauges(); g.Calls != 0 {
			t.Errorf("after the end: %+v", g)
		}
	})
}

func TestCloseEndsSessionsAndCalls(t *testing.T) {
	s := newTestService(t)
	a := s.app("app")
	s.start(a, multicall(1, &starlingv1.MulticallRequest{Method: "m"}))
	s.Close()
	if _, err := a.Take(nil, 1); err == nil || err.Reason != api.ShuttingDown {
		t.Errorf("the session ended with %v", err)
	}
	if err := s.multicallOrAbcast("")(t.Context()); err == nil || errors.Is(err, ErrInterrupted) {
		t.Errorf("a call after the end: %v", err)
	}
}

// An Error promises that nothing was sent.
func TestAnInterruptedCallDoesNotReturnAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		result := s.inBackground(t.Context(), s.multicallOrAbcast(""))
		s.started()
		s.Close()
		if err := <-result; !errors.Is(err, ErrInterrupted) {
			t.Errorf("got %v", err)
		}
	})
}

func TestEveryErrorCodeHasAnExplanation(t *testing.T) {
	for _, e := range api.Reasons() {
		if e.Means == "" || e.Do == "" || e.Code == 0 {
			t.Errorf("%s has no explanation", e.Reason)
		}
	}
}

func TestEveryVerdictHasAnExplanation(t *testing.T) {
	want := map[string]bool{delivered: true}
	for v := protocol.Replied; v <= protocol.NotAttempted; v++ {
		want[v.String()] = true
	}
	for _, e := range api.ExplainedVerdicts() {
		if !want[e.Verdict] {
			t.Errorf("%s is explained twice, or does not exist", e.Verdict)
		}
		delete(want, e.Verdict)
	}
	if len(want) > 0 {
		t.Errorf("no explanation for %v", want)
	}
}
