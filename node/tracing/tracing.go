// Package tracing exports the calls of a sidecar as OpenTelemetry spans, and passes W3C trace context between applications. It never
// delays a call. If the collector is slow or cannot be reached, spans are dropped and counted.
//
// A call has a span on the node of its caller, with one child for each target. The child of that one is on the node of the target, and is
// the parent of what the handler does:
//
//	span of the application
//	└─ multicall cache.clear       node-1
//	   ├─ cache.clear              node-1, result of node-2
//	   │  └─ cache.clear           node-2
//	   │     └─ span of the handler
//	   └─ cache.clear              node-1, result of node-3
//	      └─ …
//
// All targets get the same traceparent, which names the span of the call. Both nodes compute the ID of the span between them from that
// span's ID and the ID of the target. The target must know that the sidecar of the caller exports this span. Therefore that sidecar also
// adds its span to tracestate, which exists for such purposes (W3C Trace Context, section 3.3).
//
// This package is not public API, and can change in any release.
package tracing

import (
	"cmp"
	"context"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
)

// stateKey is the key in tracestate. Its value is the ID of the span of a call.
const stateKey = "starling"

var system = attribute.String("rpc.system.name", "starling")

// call is an open call of this node that is traced.
type call struct {
	span     trace.Span
	answered peer.ID // the last target that has a span
}

// Active reports whether there is a collector. It is a method of rpc.Observer.
func (t *Tracer) Active() bool { return t != nil }

// Observe creates the spans for the steps of calls. The methods of the sidecar itself have no spans, because
// `starling top` and the page call them every second.
func (t *Tracer) Observe(s *rpc.Step) {
	if t == nil || strings.HasPrefix(s.Method, "starling.") {
		return
	}
	switch s.Type {
	case rpc.CallRequested:
		t.callRequested(s)
	case rpc.RequestReceived:
		t.requestReceived(s)
	case rpc.RequestEnded:
		if span := t.requests[s.ID]; span != nil {
			delete(t.requests, s.ID)
			setResult(span, s)
			span.End()
		}
	default:
		if c := t.calls[s.Ref]; c != nil {
			t.callContinues(c, s)
		}
	}
}

func (t *Tracer) callRequested(s *rpc.Step) {
	kind := trace.SpanKindInternal
	if s.Kind == "abcast" {
		kind = trace.SpanKindProducer
	}
	if span := t.start(s, remote(s.Meta), s.Kind+" "+s.Method, trace.WithSpanKind(kind), trace.WithTimestamp(s.Start)); span != nil {
		t.calls[s.Ref] = &call{span: span}
		s.ShareID()
		span.SetAttributes(callID(s))
		setCount(span, s)
	}
}

func (t *Tracer) callContinues(c *call, s *rpc.Step) {
	switch s.Type {
	case rpc.CallStarted:
		c.span.SetAttributes(attribute.Int("starling.targets", s.Targets))
	case rpc.CallResult:
		t.result(c, s)
	case rpc.CallEnded:
		delete(t.calls, s.Ref)
		if s.Reason != "" {
			c.span.SetStatus(codes.Error, s.Reason)
		}
		c.span.End()
	default:
	}
}

func (t *Tracer) requestReceived(s *rpc.Step) {
	parent := remote(s.Meta)
	if parent.TraceState().Get(stateKey) == parent.SpanID().String() {
		parent = parent.WithSpanID(between(parent.SpanID(), t.self))
	}
	about := trace.WithAttributes(callID(s), attribute.String("client.address", s.Name))
	if span := t.start(s, parent, s.Method, trace.WithSpanKind(trace.SpanKindServer), about); span != nil {
		t.requests[s.ID] = span
		setCount(span, s)
	}
}

// setCount adds the number of messages to the span of a batch.
func setCount(span trace.Span, s *rpc.Step) {
	if s.Count > 0 {
		span.SetAttributes(attribute.Int("messaging.batch.message_count", s.Count))
	}
}

// remote returns the span that the metadata of a request names.
func remote(meta []protocol.Tag) trace.SpanContext {
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier(protocol.TagMap(meta)))
	return trace.SpanContextFromContext(ctx)
}

// start starts the span of a call or of a received request, and replaces the trace context in the metadata. It returns nil if the trace
// is not sampled. Then the trace context of the application is passed on unchanged. If there is none, the handlers still learn that the
// trace is not sampled.
func (t *Tracer) start(s *rpc.Step, parent trace.SpanContext, name string, options ...trace.SpanStartOption) trace.Span {
	options = append(options, trace.WithAttributes(system, attribute.String("rpc.method", s.Method)))
	_, span := t.tracer.Start(trace.ContextWithRemoteSpanContext(context.Background(), parent), name, options...)
	c := span.SpanContext()
	if !c.IsSampled() && parent.IsValid() {
		return nil
	}
	if c.IsSampled() && s.Type == rpc.CallRequested {
		if state, err := c.TraceState().Insert(stateKey, c.SpanID().String()); err == nil {
			c = c.WithTraceState(state)
		}
	}
	s.Meta = replace(s.Meta, c)
	if !c.IsSampled() {
		return nil
	}
	return span
}

// replace returns the metadata with another trace context. If that exceeds a limit, it returns the old metadata, because tracing must not
// make a call fail.
func replace(meta []protocol.Tag, c trace.SpanContext) []protocol.Tag {
	pairs := propagation.MapCarrier{}
	maps.Copy(pairs, protocol.TagMap(meta))
	propagation.TraceContext{}.Inject(trace.ContextWithSpanContext(context.Background(), c), pairs)
	if len(pairs) > protocol.MaxMeta || len(pairs["tracestate"]) > protocol.MaxValue {
		return meta
	}
	return protocol.TagList(pairs)
}

// result adds the span of a target to its call.
func (t *Tracer) result(c *call, s *rpc.Step) {
	ctx := trace.ContextWithSpan(context.Background(), c.span)
	if c.answered != s.Node { // otherwise it is the result of another application on the same node
		ctx = context.WithValue(ctx, wantedID{}, between(c.span.SpanContext().SpanID(), s.Node))
	}
	c.answered = s.Node
	_, span := t.tracer.Start(ctx, s.Method, trace.WithSpanKind(trace.SpanKindClient), trace.WithTimestamp(s.Start), trace.WithAttributes(
		system, attribute.String("rpc.method", s.Method), attribute.String("server.address", cmp.Or(s.Name, s.Node.String())),
	))
	setResult(span, s)
	span.End(trace.WithTimestamp(s.Start.Add(s.Elapsed)))
}

func callID(s *rpc.Step) attribute.KeyValue { return attribute.String("starling.call", s.CallID()) }

// setResult describes the result of a target. "abandoned" is no error: the caller has enough replies, or has canceled the call.
func setResult(span trace.Span, s *rpc.Step) {
	span.SetAttributes(attribute.String("starling.verdict", s.Verdict), attribute.String("starling.executed", s.Executed))
	if !slices.Contains([]string{"replied", "delivered", "abandoned"}, s.Verdict) {
		span.SetAttributes(attribute.String("error.type", s.Verdict))
		span.SetStatus(codes.Error, s.Reason)
	}
}

// between returns the ID of the span between a call and the handler on a target.
func between(call trace.SpanID, target peer.ID) (id trace.SpanID) {
	h := fnv.New64a()
	_, _ = h.Write(append(call[:], target[:]...)) // never fails
	h.Sum(id[:0])
	return id
}
