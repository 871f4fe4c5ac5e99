package local

import (
	"context"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"connectrpc.com/connect/v2"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// intercept runs between package connect and the handlers. It counts and translates errors, and completes requests.
func (s *Server) intercept(next connect.ServerFunc) connect.ServerFunc {
	return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) error {
		info, _ := connect.CallInfoForServerContext(ctx)
		err := next(ctx, spec, &exchange{ServerStream: stream, srv: s, ctx: ctx, info: info})
		isSession := spec.StreamType == connect.StreamTypeBidi // it can end with the same error as its calls
		if refused, ok := errors.AsType[*api.Error](err); ok && s.svc != nil && !isSession {
			_ = s.svc.Refused(refused) // the same error
		}
		return toConnect(err)
	}
}

// An exchange has the messages of one request and its response.
type exchange struct {
	connect.ServerStream
	srv  *Server
	ctx  context.Context
	info *connect.CallInfo
}

// Receive gives a malformed message an error code. Without one, a client must assume that handlers may have run.
func (e *exchange) Receive(m any) error {
	err := e.ServerStream.Receive(m)
	if err == nil {
		received(e.ctx, e.info.RequestHeader(), m)
		return nil
	}
	failed, ok := errors.AsType[*connect.Error](err)
	_, isMalformed := errors.AsType[malformedError](err)
	if ok && (isMalformed || errors.Is(err, io.ErrUnexpectedEOF)) {
		return api.Errorf(api.BadRequest, "%s", strings.ToValidUTF8(failed.Message(), "?"))
	}
	return err //nolint:wrapcheck // handlers check for io.EOF
}

// Send sends a message of the response.
func (e *exchange) Send(m any) error {
	isUnary := e.info.Spec.StreamType == connect.StreamTypeUnary
	if isUnary && e.info.Protocol == connect.ProtocolNameConnect && e.info.Codec == connect.CodecNameJSON {
		var err error
		if m, err = bypassCodec(e.ctx, m); err != nil {
			return err
		}
	}
	departure, err := e.awaitMemory(m)
	if err != nil {
		return err
	}
	if departure != nil {
		defer departure.End()
	}
	return e.ServerStream.Send(m) //nolint:wrapcheck // package connect checks the error
}

// awaitMemory waits until a message with requests or events may be encoded. Their payload counts once for all workers,
// but package connect makes a copy for each. It returns nil for other messages, and for small ones.
func (e *exchange) awaitMemory(m any) (*memory.Arrival, error) {
	const largeFrom = 64 << 10
	var size int
	switch m := m.(type) {
	case *starlingv1.PollResponse:
		size = payloadBytes(m.GetRequest(), m.GetEvent())
	case *starlingv1.SessionResponse:
		for _, f := range m.GetFrames() {
			size += payloadBytes(f.GetRequest(), f.GetEvent())
		}
	}
	if size < largeFrom {
		return nil, nil //nolint:nilnil // it needs no memory
	}
	w, _ := e.ctx.Value(responseKey{}).(*response)
	stop := func() { _ = w.conn.SetWriteDeadline(past) }
	return e.srv.departures.Begin(e.ctx, memory.Sender{}, size, stop) //nolint:wrapcheck // it is that of the context
}

func payloadBytes(r *starlingv1.Request, e *starlingv1.Event) int {
	return len(r.GetPayload().GetData()) + len(e.GetPayload().GetData())
}

// received is called for each message after it was decoded.
func received(ctx context.Context, header *connect.Header, m any) {
	if b, ok := ctx.Value(bodyKey{}).(*body); ok {
		b.received()
	}
	var metadata *map[string]string
	switch r := m.(type) {
	case *starlingv1.MulticallRequest:
		metadata = &r.Metadata
	case *starlingv1.CallRequest:
		metadata = &r.Metadata
	case *starlingv1.CastRequest:
		metadata = &r.Metadata
	case *starlingv1.AbcastRequest:
		metadata = &r.Metadata
	default:
		return
	}
	addTraceContext(metadata, header)
}

// addTraceContext adds the W3C trace context of the HTTP or gRPC request to the metadata of a call, unless the
// request has its own. It omits a header that does not fit or is not UTF-8, because tracing must not make a call fail.
func addTraceContext(metadata *map[string]string, header *connect.Header) {
	if (*metadata)["traceparent"] != "" {
		return
	}
	for _, field := range [][2]string{{"traceparent", header.Get("traceparent")}, {"tracestate", traceState(header)}} {
		name, value := field[0], field[1]
		if value == "" || !utf8.ValidString(value) || len(value) > protocol.MaxValue || len(*metadata) >= rpc.MetadataMax {
			return
		}
		if *metadata == nil {
			*metadata = map[string]string{}
		}
		if _, set := (*metadata)[name]; !set {
			(*metadata)[name] = value
		}
	}
}

// traceState combines the tracestate headers. If they are too long, it removes whole members from the end, as W3C
// Trace Context requires.
func traceState(header *connect.Header) string {
	state := strings.Join(header.Values("tracestate"), ",")
	if len(state) > protocol.MaxValue {
		state = state[:max(strings.LastIndexByte(state[:protocol.MaxValue+1], ','), 0)]
	}
	return strings.Trim(state, ", ")
}
