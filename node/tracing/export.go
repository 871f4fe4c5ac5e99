package tracing

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/url"
	"os"
	"strconv"
	"strings"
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
	// spans. OTEL_BSP_MAX_QUEUE_SIZE can set another limit, up to queueSizeMax.
	spansMax     = 4096
	queueSizeMax = 65536
	tracesPath   = "/v1/traces"
	// flushTimeout is how long the end of the sidecar waits for the collector.
	flushTimeout = 2 * time.Second
)

// Config configures a Tracer.
type Config struct {
	Endpoint string  // URL of the collector, for OTLP over HTTP; without a path, or after a final slash, /v1/traces is added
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

// New returns a Tracer that exports spans until Run returns, or nil if tracing is off. A mistake in a variable of OpenTelemetry is
// logged and is no error, because it must not keep the sidecar from starting.
func New(ctx context.Context, cfg Config, log *slog.Logger) (*Tracer, error) {
	if cfg.Endpoint == "" || strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") {
		return nil, nil //nolint:nilnil // a nil Tracer is valid
	}
	to, err := url.Parse(cfg.Endpoint)
	if err != nil {
		return nil, fmt.Errorf("tracing: %w", err)
	}
	if to.Path == "" || strings.HasSuffix(to.Path, "/") && !strings.HasSuffix(to.Path, tracesPath+"/") { // a base URL
		to.Path = strings.TrimSuffix(to.Path, "/") + tracesPath
	}
	if to.User != nil || to.RawQuery != "" {
		log.Warn("the user and the query in tracing.endpoint are not sent; put credentials into OTEL_EXPORTER_OTLP_HEADERS")
	}
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(to.String()))
	if err != nil {
		log.Warn("tracing is off, because the variables OTEL_EXPORTER_OTLP_* do not fit tracing.endpoint", "err", err)
		return nil, nil //nolint:nilnil // see above
	}
	about, err := resource.New(ctx, resource.WithAttributes(
		attribute.String("service.name", "starling"), attribute.String("service.version", cfg.Version),
		attribute.String("service.instance.id", cfg.Name), attribute.String("starling.cluster", cfg.Cluster),
	), resource.WithFromEnv())
	if err != nil {
		log.Warn("a part of OTEL_RESOURCE_ATTRIBUTES is invalid and was ignored", "err", err)
	}
	q := &queue{SpanExporter: exporter, log: log, size: setting(log, "OTEL_BSP_MAX_QUEUE_SIZE", spansMax, queueSizeMax)}
	q.SpanProcessor = sdktrace.NewBatchSpanProcessor(sender{q}, sdktrace.WithMaxQueueSize(q.size),
		sdktrace.WithMaxExportBatchSize(setting(log, "OTEL_BSP_MAX_EXPORT_BATCH_SIZE", min(q.size, sdktrace.DefaultMaxExportBatchSize), q.size)),
		sdktrace.WithBatchTimeout(time.Duration(setting(log, "OTEL_BSP_SCHEDULE_DELAY", sdktrace.DefaultScheduleDelay, math.MaxInt32))*time.Millisecond))
	options := []sdktrace.TracerProviderOption{sdktrace.WithSpanProcessor(q), sdktrace.WithResource(about), sdktrace.WithIDGenerator(ids{})}
	if cfg.Sample < 1 { // otherwise OTEL_TRACES_SAMPLER applies, whose default is the same as a share of 1
		options = append(options, sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(cfg.Sample))))
	}
	provider := sdktrace.NewTracerProvider(options...)
	return &Tracer{
		self: cfg.Self, provider: provider, tracer: provider.Tracer("github.com/starlingmesh/starling"), queue: q,
		calls: map[uint64]*call{}, requests: map[protocol.CallID]trace.Span{},
	}, nil
}

// setting returns the number in an environment variable if it is between 1 and most, and otherwise usual. The SDK does not check these
// numbers: it panics if a size is negative.
func setting(log *slog.Logger, name string, usual, most int) int {
	text := os.Getenv(name)
	if n, err := strconv.Atoi(text); err == nil && n >= 1 && n <= most {
		return n
	}
	if text != "" {
		log.Warn("a variable of OpenTelemetry is invalid or too large and was ignored", "name", name, "value", text, "max", most)
	}
	return usual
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
	log  *slog.Logger
	size int

	waiting, dropped atomic.Int64
}

// OnEnd queues a span.
func (q *queue) OnEnd(s sdktrace.ReadOnlySpan) {
	if q.waiting.Add(1) > int64(q.size) {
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
