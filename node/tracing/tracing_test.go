package tracing_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/tracing"
	"github.com/starlingmesh/starling/node/tracing/tracingtest"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	id     = "4bf92f3577b34da6a3ce929d0e0e4736"
	caller = "00f067aa0ba902b7"
)

// run observes calls of node a, and then sends all spans.
func run(t *testing.T, endpoint string, sample float64, calls func(*tracing.Tracer)) {
	t.Helper()
	tr, err := tracing.New(t.Context(), tracing.Config{Endpoint: endpoint, Sample: sample, Self: overlaytest.ID(1), Name: "a"}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	calls(tr)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := tr.Run(ctx); err != nil {
		t.Error(err)
	}
}

func meta(traceparent string) []protocol.Tag {
	return []protocol.Tag{{Key: "traceparent", Value: traceparent}}
}

// TestSeveralApplicationsOnANodeHaveOneSpanEach: they have one handler span, because the node has received one request.
func TestSeveralApplicationsOnANodeHaveOneSpanEach(t *testing.T) {
	c := tracingtest.New(t)
	run(t, c.URL, 1, func(tr *tracing.Tracer) {
		call := rpc.Step{Type: rpc.CallRequested, Ref: 1, Kind: "multicall", Method: "m", Meta: meta("00-" + id + "-" + caller + "-01"), Start: time.Now()}
		tr.Observe(&call)
		request := rpc.Step{Type: rpc.RequestReceived, ID: protocol.CallID{Seq: 1}, Method: "m", Meta: call.Meta}
		tr.Observe(&request)
		c.Child(protocol.TagMap(request.Meta)["traceparent"], "handler")
		tr.Observe(&rpc.Step{Type: rpc.RequestEnded, ID: request.ID, Verdict: "replied"})
		for _, verdict := range []string{"replied", "app_error"} {
			tr.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 1, Method: "m", Node: overlaytest.ID(1), Name: "a", Verdict: verdict})
		}
		tr.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 1})
	})
	want := caller + `
  a: multicall m
    a: m a app_error (error)
    a: m a replied
      a: m replied
        handler
`
	if got := c.Trace(id); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestTheSamplingDecisionIsPassedOn: handlers must not begin a trace of their own for a call that is not sampled.
func TestTheSamplingDecisionIsPassedOn(t *testing.T) {
	run(t, "http://127.0.0.1:1", 0, func(tr *tracing.Tracer) {
		s := rpc.Step{Type: rpc.CallRequested, Ref: 1, Kind: "call", Method: "m"}
		tr.Observe(&s)
		if len(s.Meta) != 1 || s.Meta[0].Key != "traceparent" || !strings.HasSuffix(s.Meta[0].Value, "-00") {
			t.Errorf("the metadata is %v, want a traceparent that is not sampled", s.Meta)
		}
	})
}

func TestMethodsOfTheSidecarHaveNoSpans(t *testing.T) {
	run(t, "http://127.0.0.1:1", 1, func(tr *tracing.Tracer) {
		s := rpc.Step{Type: rpc.CallRequested, Ref: 1, Kind: "call", Method: rpc.PingMethod}
		if tr.Observe(&s); s.Meta != nil {
			t.Errorf("the metadata is %v, want none", s.Meta)
		}
	})
}

// TestMetadataWithoutRoomStaysAsItIs: tracing must not make a call fail.
func TestMetadataWithoutRoomStaysAsItIs(t *testing.T) {
	run(t, "http://127.0.0.1:1", 1, func(tr *tracing.Tracer) {
		s := rpc.Step{Type: rpc.CallRequested, Ref: 1, Kind: "call", Method: "m"}
		for i := range protocol.MaxMeta {
			s.Meta = append(s.Meta, protocol.Tag{Key: string(rune('a' + i))})
		}
		if tr.Observe(&s); len(s.Meta) != protocol.MaxMeta {
			t.Errorf("the call has %d metadata entries, and the maximum is %d", len(s.Meta), protocol.MaxMeta)
		}
	})
}

// TestACollectorThatHangsCostsOnlySpans: calls go on, spans beyond the limit are counted, and the end of the sidecar does not wait.
func TestACollectorThatHangsCostsOnlySpans(t *testing.T) {
	hang := make(chan struct{})
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-hang
	}))
	defer collector.Close()
	defer close(hang)
	run(t, collector.URL, 1, func(tr *tracing.Tracer) {
		serve(t, tr, func(s *rpc.Service) {
			for tr.Dropped() == 0 {
				// Without AwaitRestarts, the node would hold the call until it has an application.
				r := &starlingv1.MulticallRequest{Method: "m", Timeout: "1m", AwaitRestarts: true}
				if _, err := s.Multicall(t.Context(), r); err != nil {
					t.Fatal(err)
				}
			}
		})
	})
}

// serve runs a service that is traced while calls runs.
func serve(t *testing.T, tr *tracing.Tracer, calls func(*rpc.Service)) {
	t.Helper()
	mesh, cfg := overlaytest.NewMesh(overlaytest.Echo, "a", "b"), rpc.Defaults()
	cfg.Observer = tr
	s := rpc.New(mesh, cfg)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { mesh.Run(ctx, s) })
	defer s.Close()
	calls(s)
}

// TestAMessageHasOneSpan: its subscribers are children of the span of the sender.
func TestAMessageHasOneSpan(t *testing.T) {
	c := tracingtest.New(t)
	run(t, c.URL, 1, func(tr *tracing.Tracer) {
		serve(t, tr, func(s *rpc.Service) {
			app, refused := s.Attach(&starlingv1.Hello{Application: "subscriber"}, 0)
			if refused == nil {
				refused = app.Register(&starlingv1.Register{Topics: []string{"news"}})
			}
			if refused != nil {
				t.Fatal(refused)
			}
			if _, err := s.Abcast(t.Context(), &starlingv1.AbcastRequest{Topic: "news", Metadata: map[string]string{"traceparent": "00-" + id + "-" + caller + "-01"}}); err != nil {
				t.Fatal(err)
			}
			for {
				frames, _ := app.Take(nil, 10)
				for _, f := range frames {
					if e := f.GetEvent(); e != nil {
						c.Child(e.GetMetadata()["traceparent"], "subscriber")
						return
					}
				}
				<-app.Ready()
			}
		})
	})
	if got, want := c.Trace(id), caller+"\n  a: abcast news\n    subscriber\n"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// BenchmarkMulticall measures a call to three nodes, without and with tracing.
func BenchmarkMulticall(b *testing.B) {
	for _, endpoint := range []string{"", "http://127.0.0.1:1"} {
		b.Run("tracing="+strconv.FormatBool(endpoint != ""), func(b *testing.B) {
			log := slog.New(slog.DiscardHandler)
			tr, err := tracing.New(b.Context(), tracing.Config{Endpoint: endpoint, Sample: 1, Self: overlaytest.ID(1)}, log)
			if err != nil {
				b.Fatal(err)
			}
			mesh, cfg := overlaytest.NewMesh(overlaytest.Echo, "a", "b", "c"), rpc.Defaults()
			cfg.Observer = rpc.AllObservers(tr, rpc.LogObserver(log))
			s := rpc.New(mesh, cfg)
			go mesh.Run(b.Context(), s)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := s.Multicall(b.Context(), &starlingv1.MulticallRequest{Method: "m", Timeout: "1m"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
