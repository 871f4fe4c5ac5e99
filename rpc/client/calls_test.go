package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestMulticallReturnsOneResultForEachNode(t *testing.T) {
	s := newSidecar(t, func(m *protocol.Member, r *protocol.Request) (protocol.CallVerdict, bool) {
		if m.Entry.Name == "c" {
			return protocol.CallVerdict{Verdict: protocol.Lost, Executed: protocol.ExecutedMaybe, Stage: protocol.StageReceived, Reason: "it went down", Attempts: 2}, true
		}
		return overlaytest.Echo(m, r)
	})
	c := s.dial()
	if err := c.Handle(t.Context(), "m", echo); err != nil {
		t.Fatal(err)
	}
	r, err := c.Multicall(t.Context(), "m", client.Text("hi"))
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Verdicts) != 3 || r.Verdicts[0].Payload.String() != "hi" || r.Snapshot.Size != 3 || r.Snapshot.Discovery != "unknown" {
		t.Errorf("got %+v", r)
	}
	failed := r.Failed()
	if len(failed) != 1 || failed[0].Name != "c" || failed[0].Verdict != client.Lost || failed[0].Executed != client.Maybe ||
		failed[0].Stage != client.Received || failed[0].Attempts != 2 || failed[0].Reason != "it went down" {
		t.Errorf("failed: %+v", failed)
	}
}

func TestMulticallStreamYieldsResultsBeforeTheCallEnds(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	release := make(chan struct{})
	if err := c.Handle(t.Context(), "m", func(ctx context.Context, r *client.Request) (client.Payload, error) {
		select {
		case <-release:
		case <-ctx.Done():
		}
		return r.Payload, nil
	}); err != nil {
		t.Fatal(err)
	}
	var names []string
	for v, err := range c.MulticallStream(t.Context(), "m", client.Text("hi")) {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, v.Name)
		if len(names) == 2 {
			close(release) // the local handler replies only after the other results were yielded
		}
	}
	if len(names) != 3 || names[2] != "a" {
		t.Errorf("results of %v, want a to be the last of 3", names)
	}
}

func TestLeavingTheLoopOfMulticallStreamCancelsTheHandlers(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	canceled := make(chan error, 1)
	if err := c.Handle(t.Context(), "m", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
		<-ctx.Done()
		canceled <- context.Cause(ctx)
		return client.Payload{}, nil
	}); err != nil {
		t.Fatal(err)
	}
	for _, err := range c.MulticallStream(t.Context(), "m", client.Text("hi"), client.Timeout(time.Minute)) {
		if err != nil {
			t.Fatal(err)
		}
		break
	}
	if why := <-canceled; why == nil || errors.Is(why, context.DeadlineExceeded) {
		t.Errorf("the context of the handler ended with %v", why)
	}
}

func TestTheCallerReceivesErrorsAndPanicsOfAHandler(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	for method, h := range map[string]client.Handler{
		"typed": func(context.Context, *client.Request) (client.Payload, error) {
			return client.Payload{}, &client.AppError{Code: "not_found", Message: "no k", Details: client.Text("k")}
		},
		"large": func(context.Context, *client.Request) (client.Payload, error) {
			return client.Bytes(make([]byte, 4<<20+1)), nil
		},
		"plain": func(context.Context, *client.Request) (client.Payload, error) {
			return client.Payload{}, errors.New("broken")
		},
		"panics": func(context.Context, *client.Request) (client.Payload, error) { panic("boom") },
		"not UTF-8": func(context.Context, *client.Request) (client.Payload, error) {
			return client.Payload{}, errors.New("cannot read \xff")
		},
	} {
		if err := c.Handle(t.Context(), method, h); err != nil {
			t.Fatal(err)
		}
	}
	for method, want := range map[string]string{
		"typed": "not_found: no k", "plain": "error: broken", "panics": "panic: the handler panicked: boom", "not UTF-8": "error: cannot read ?",
		"large": "reply_too_large: the handler's reply has 4194305 bytes; the maximum is 4194304 (api.message_max)",
	} {
		v, err := c.Call(t.Context(), "a", method, client.Payload{ContentType: "\xfe"})
		if err != nil {
			t.Fatal(err)
		}
		if v.Verdict != client.AppErrored || v.Executed != client.Yes || v.Err == nil || v.Err.Error() != want {
			t.Errorf("%s: %+v (%v)", method, v, v.Err)
		}
	}
	if v, err := c.Call(t.Context(), "a", "typed", client.Payload{}); err != nil || v.Err.Details.String() != "k" {
		t.Errorf("details: %+v, %v", v, err)
	}
}

func TestAnEmptyReplyIsAReply(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	if err := c.Handle(t.Context(), "m", func(context.Context, *client.Request) (client.Payload, error) { return client.Payload{}, nil }); err != nil {
		t.Fatal(err)
	}
	if v, err := c.Call(t.Context(), "a", "m", client.Payload{}); err != nil || v.Verdict != client.Replied || v.Executed != client.Yes {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestACallWhosePayloadIsTooLargeIsNotStarted(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	for _, size := range []int{4<<20 + 1, 32 << 20} {
		_, err := c.Multicall(t.Context(), "m", client.Bytes(make([]byte, size)), client.Timeout(time.Minute))
		var rejected *client.Error
		if !errors.As(err, &rejected) || rejected.Code != "PAYLOAD_TOO_LARGE" {
			t.Errorf("%d bytes: got %v", size, err)
		}
	}
	if r, err := c.Multicall(t.Context(), "starling.ping", client.Bytes(make([]byte, 4<<20)), client.Timeout(time.Minute)); err != nil || r.Summary.Replied != 3 {
		t.Errorf("the largest payload: got %v", err)
	}
}

func TestAHandlerSlowerThanTheTimeoutIsTimedOut(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	release := make(chan struct{})
	defer close(release)
	if err := c.Handle(t.Context(), "m", func(context.Context, *client.Request) (client.Payload, error) {
		<-release
		return client.Payload{}, nil
	}); err != nil {
		t.Fatal(err)
	}
	// The handler must have started before the timeout. A slow machine gets another call with twice the time.
	for timeout := 250 * time.Millisecond; ; timeout *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		v, err := c.Call(ctx, "a", "m", client.Payload{})
		cancel()
		switch {
		case err == nil && v.Verdict == client.TimedOut && v.Executed == client.Maybe && v.Stage == client.Started:
			return
		case timeout > time.Minute:
			t.Fatalf("after %v the result is %+v, %v; want timed_out, executed maybe, stage started", timeout, v, err)
		}
	}
}

func TestHandlersRunConcurrently(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	const calls = 20
	running, release := make(chan struct{}, calls), make(chan struct{})
	if err := c.Handle(t.Context(), "m", func(context.Context, *client.Request) (client.Payload, error) {
		running <- struct{}{}
		<-release
		return client.Payload{}, nil
	}); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range calls {
		wg.Go(func() {
			if v, err := c.Call(t.Context(), "a", "m", client.Payload{}, client.Timeout(time.Minute)); err != nil || !v.OK() {
				t.Errorf("got %+v, %v", v, err)
			}
		})
	}
	for range calls {
		<-running
	}
	close(release)
	wg.Wait()
}

// awaitSubscriber publishes messages to topic t until a subscriber on node a has confirmed one.
