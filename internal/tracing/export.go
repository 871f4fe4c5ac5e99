package tracing

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// spansMax limits the spans that wait for the collector. Each needs about a kilobyte. If it is too small, a call to many nodes loses
	// spans.
	spansMax = 4096
	// flushTimeout is how long the end of the sidecar waits for the collector.
	flushTimeout = 2 * time.Second
)

// Config configures a Tracer.
type Config struct {
	Endpoint string  // URL of the collector, for OTLP over HTTP; without a path, /v1/traces is added
	Sample   float64 // the share of calls without a traceparent that are traced, from 0 to 1

	Self                   peer.ID
	Name, Cluster, Version string // of this node
}

// Tracer creates and exports spans. A nil Tracer does nothing.
type Tracer struct {
	self     peer.ID
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
	queue    *queue

	// The lock of the service that calls Observe guards the rest.
	calls    map[uint64]*call
	requests map[protocol.CallID]trace.Span
}

// New returns a Tracer that exports spans until Run returns, or nil if Endpoint is empty.
func New(ctx context.Context, cfg Config, log *slog.Logger) (*Tracer, error) {
	if cfg.Endpoint == "" {
		return nil, nil //nolint:nilnil // a nil Tracer is valid
	}
	to, err := url.Parse(cfg.Endpoint)
	if err != nil {
		return nil, fmt.Errorf("tracing: %w", err)
	}
	if to.Path == "" {
		to.Path = "/v1/traces"
	}
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(to.String()))
	if err != nil {
		return nil, fmt.Errorf("tracing: %w", err)
	}
	about, err := resource.New(ctx, resource.WithAttributes(
		attribute.String("service.name", "starling"), attribute.String("service.version", cfg.Version),
		attribute.String("service.instance.id", cfg.Name), attribute.String("starling.cluster", cfg.Cluster),
	), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("tracing: read OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	q := &queue{SpanExporter: exporter, log: log}
	q.SpanProcessor = sdktrace.NewBatchSpanProcessor(sender{q}, sdktrace.WithMaxQueueSize(spansMax))
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithSpanProcessor(q), sdktrace.WithResource(about), sdktrace.WithIDGenerator(ids{}),
		sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(cfg.Sample))),
	)
	return &Tracer{
		self: cfg.Self, provider: provider, tracer: provider.Tracer("github.com/starlingmesh/starling"), queue: q,
		calls: map[uint64]*call{}, requests: map[protocol.CallID]trace.Span{},
	}, nil
}

// Run waits until ctx ends, and then sends the last spans.
func (t *Tracer) Run(ctx context.Context) error {
	if t == nil {
		return nil
	}
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
	defer cancel()
	if t.provider.Shutdown(ctx) != nil {
		_ = t.queue.SpanExporter.Shutdown(ctx) // ends the request that the collector does not answer
	}
	return nil
}

// Dropped returns how many spans were not exported.
func (t *Tracer) Dropped() int64 {
	if t == nil {
		return 0
	}
	return t.queue.dropped.Load()
}

// queue limits the spans that wait for the collector, and counts those that are lost. The processor of the SDK does not report them.
type queue struct {
	sdktrace.SpanProcessor // sends the spans in batches
	sdktrace.SpanExporter
	log *slog.Logger

	waiting, dropped atomic.Int64
}

// OnEnd queues a span.
func (q *queue) OnEnd(s sdktrace.ReadOnlySpan) {
	if q.waiting.Add(1) > spansMax {
		q.waiting.Add(-1)
		q.dropped.Add(1)
		return
	}
	q.SpanProcessor.OnEnd(s)
}

// Shutdown sends the spans in the queue.
func (q *queue) Shutdown(ctx context.Context) error { return q.SpanProcessor.Shutdown(ctx) }

// sender sends spans to the collector.
type sender struct{ *queue }

// ExportSpans sends a batch. It reports an error itself, because the SDK would write it to standard error.
func (s sender) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := s.SpanExporter.ExportSpans(ctx, spans)
	s.waiting.Add(-int64(len(spans)))
	if err != nil {
		s.dropped.Add(int64(len(spans)))
		s.log.Warn("the trace collector did not accept spans, and they were dropped; check tracing.endpoint", "err", err)
	}
	return nil
}

// Shutdown ends the connection to the collector.
func (s sender) Shutdown(ctx context.Context) error { return s.SpanExporter.Shutdown(ctx) }

// ids generates random IDs, unless a span has its ID in the context.
type ids struct{}

type wantedID struct{}

// NewIDs returns the IDs of a trace and of its first span.
func (ids) NewIDs(context.Context) (t trace.TraceID, s trace.SpanID) {
	binary.NativeEndian.PutUint64(t[:8], rand.Uint64())
	binary.NativeEndian.PutUint64(t[8:], rand.Uint64())
	binary.NativeEndian.PutUint64(s[:], rand.Uint64())
	return t, s
}

// NewSpanID returns the ID of a further span.
func (ids) NewSpanID(ctx context.Context, _ trace.TraceID) (s trace.SpanID) {
	if wanted, ok := ctx.Value(wantedID{}).(trace.SpanID); ok {
		return wanted
	}
	binary.NativeEndian.PutUint64(s[:], rand.Uint64())
	return s
}
