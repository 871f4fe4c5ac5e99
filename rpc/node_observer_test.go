package rpc_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// always is an observer that always needs the steps.
type always func(*rpc.Step)

func (always) Active() bool          { return true }
func (o always) Observe(s *rpc.Step) { o(s) }

// never is an observer that needs no steps.
type never struct{ always }

func (never) Active() bool { return false }

// serve makes calls that o observes.
func serve(t *testing.T, o rpc.Observer, calls func(*rpc.Service)) {
	t.Helper()
	mesh, cfg := overlaytest.NewMesh(overlaytest.Echo, "a", "b"), rpc.Defaults()
	cfg.Observer = o
	s := rpc.New(mesh, cfg)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { mesh.Run(ctx, s) })
	calls(s)
	s.Close()
	stop()
	wg.Wait()
}

// record makes calls, and returns the steps that an observer sees.
func record(t *testing.T, o rpc.Observer, calls func(*rpc.Service)) []rpc.Step {
	t.Helper()
	var steps []rpc.Step // guarded by the lock of the service
	serve(t, rpc.AllObservers(o, always(func(s *rpc.Step) { steps = append(steps, *s) })), calls)
	return steps
}

const (
	trace  = "4bf92f3577b34da6a3ce929d0e0e4736"
	parent = "00-" + trace + "-00f067aa0ba902b7-01"
)

func price(t *testing.T) func(*rpc.Service) {
	return func(s *rpc.Service) {
		if _, err := s.Multicall(t.Context(), &starlingv1.MulticallRequest{
			Method: "shop.price", Timeout: "1m", Metadata: map[string]string{"traceparent": parent},
			AwaitRestarts: true, // otherwise the node would hold the call until it has an application
		}); err != nil {
			t.Error(err)
		}
	}
}

func TestStepsAreNotDescribedForObserversThatAreNotActive(t *testing.T) {
	steps := 0
	count := func(*rpc.Step) { steps++ }
	serve(t, rpc.AllObservers(never{count}, rpc.LogObserver(slog.New(slog.DiscardHandler))), price(t))
	if steps > 0 {
		t.Errorf("%d steps were described", steps)
	}
}

func TestTheDebugLogFollowsACall(t *testing.T) {
	for _, level := range []slog.Level{slog.LevelInfo, slog.LevelDebug} {
		var log bytes.Buffer // guarded by the lock of the service
		record(t, rpc.LogObserver(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: level}))), price(t))
		if level == slog.LevelInfo {
			if log.Len() > 0 {
				t.Errorf("at level info: %s", &log)
			}
			continue
		}
		for _, want := range []string{
			`"call started" CALL kind=multicall targets=2`, `"request received" CALL caller=a`, `"request ended" CALL verdict=no_handler executed=no`,
			`"result of a call" CALL node=b verdict=replied executed=yes`, `"call ended" CALL kind=multicall`,
		} {
			want = "msg=" + strings.Replace(want, "CALL", "call=01000000-1 method=shop.price trace="+trace, 1)
			if !strings.Contains(log.String(), want) {
				t.Errorf("no line with %q in\n%s", want, &log)
			}
		}
	}
}

func TestAnObserverCanReplaceTheMetadata(t *testing.T) {
	var seen []string
	steps := record(t, always(func(s *rpc.Step) {
		if s.Type == rpc.CallRequested || s.Type == rpc.RequestReceived {
			seen = append(seen, s.Meta[0].Value)
			s.Meta = []protocol.Tag{{Key: "n", Value: s.Meta[0].Value + "+"}}
		}
	}), price(t))
	if want := parent + " " + parent + "+"; strings.Join(seen, " ") != want {
		t.Errorf("the observer saw %q, want %q", seen, want)
	}
	for _, s := range steps {
		if s.Type == rpc.CallEnded && s.Meta[0].Value != parent+"+" {
			t.Errorf("the call ended with the metadata %v", s.Meta)
		}
	}
}

// TestACallWithoutConfirmationHasAllSteps: its caller does not wait for them.
func TestACallWithoutConfirmationHasAllSteps(t *testing.T) {
	steps := record(t, always(func(*rpc.Step) {}), func(s *rpc.Service) {
		if _, err := s.Cast(t.Context(), &starlingv1.CastRequest{Method: "shop.price", Target: &starlingv1.CastRequest_Node{Node: "b"}}); err != nil {
			t.Error(err)
		}
		if _, err := s.Abcast(t.Context(), &starlingv1.AbcastRequest{Topic: "news"}); err != nil {
			t.Error(err)
		}
		price(t)(s) // the overlay has ended the calls before
	})
	ended := map[string]int{}
	for _, s := range steps {
		if s.Type == rpc.CallEnded {
			ended[s.Kind]++
		}
		if s.Kind == "cast" && s.Type == rpc.CallResult && (s.Name != "b" || s.Verdict != "replied") {
			t.Errorf("the result of the cast is %s from %s", s.Verdict, s.Name)
		}
	}
	if ended["cast"] != 1 || ended["abcast"] != 1 || ended["multicall"] != 1 {
		t.Errorf("ended: %v, want each call once", ended)
	}
}

func TestARefusedCallHasOneStep(t *testing.T) {
	steps := record(t, always(func(*rpc.Step) {}), func(s *rpc.Service) {
		ctx, nobody := t.Context(), &starlingv1.Selector{Nodes: []string{"nobody"}}
		_, many := s.Multicall(ctx, &starlingv1.MulticallRequest{Method: "a", Targets: nobody, RetryId: "1"})
		_, one := s.Call(ctx, &starlingv1.CallRequest{Method: "b", RetryId: "2"})
		_, cast := s.Cast(ctx, &starlingv1.CastRequest{Method: strings.Repeat("c", 1000)})
		_, abcast := s.Abcast(ctx, &starlingv1.AbcastRequest{Topic: "d", Confirm: "wrong"})
		if many == nil || one == nil || cast == nil || abcast == nil {
			t.Errorf("not all were refused: %v, %v, %v, %v", many, one, cast, abcast)
		}
	})

	var got []string
	for _, s := range steps {
		if s.Type != rpc.CallRefused || s.Reason == "" || len(s.Method) > protocol.MaxName {
			t.Errorf("unexpected step %+v", s)
		}
		got = append(got, s.Kind+" "+s.Method[:1]+s.Retry.ID)
	}
	if want := "multicall a1, call b2, cast c, abcast d"; strings.Join(got, ", ") != want {
		t.Errorf("the steps are %q, want %s", got, want)
	}
}
