package local

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// toConnect returns an error for package connect. It adds the error code as google.rpc.ErrorInfo.
func toConnect(err error) error {
	var e *api.Error
	switch {
	case errors.As(err, &e):
		out := connect.NewError(connect.Code(e.Code()), errors.New(e.Text))
		if d, err := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: string(e.Reason), Domain: "starling"}); err == nil {
			out.AddDetail(d)
		}
		return out
	case errors.Is(err, rpc.ErrInterrupted):
		return connect.NewError(connect.CodeUnavailable, err)
	default:
		return err
	}
}

var errorWriter = connect.NewErrorWriter()

// fail writes an error in the form that the client expects: as a gRPC status or as JSON.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err *api.Error) {
	if s.svc != nil {
		err = s.svc.Refused(err)
	}
	_ = errorWriter.Write(w, r, toConnect(err)) // the client may have disconnected
}

// check returns an error for a request that no handler can serve. Package connect would respond without a text.
func (s *Server) check(r *http.Request) *api.Error {
	service, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	kind := r.Header.Get("Content-Type")
	switch m, err := s.method(service, name); {
	case err != nil:
		return err
	case r.Method != http.MethodPost:
		return api.Errorf(api.BadRequest, "the HTTP method is %s; send a POST request with a JSON body, as curl -d does", r.Method)
	case m == nil:
		return nil
	case m.IsStreamingClient() && r.ProtoMajor < 2:
		return api.Errorf(api.NeedsStream, "%s requires gRPC because it streams in both directions; over HTTP/1.1 use Poll and Respond", name)
	case m.IsStreamingServer() && !contentTypes(kind, "application/grpc", "application/connect+"):
		return api.Errorf(api.BadRequest, "%s returns a stream; use gRPC, or the Connect protocol with the content type application/connect+json", name)
	case !m.IsStreamingServer() && !contentTypes(kind, "application/grpc", "application/json", "application/proto"):
		return api.Errorf(api.BadRequest, "the content type is %.40q; use application/json", kind)
	default:
		return nil
	}
}

func contentTypes(kind string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(kind, p) })
}

// method returns the description of a method, or an error that lists what exists. It returns nil for a service that has no description.
func (s *Server) method(service, name string) (protoreflect.MethodDescriptor, *api.Error) {
	if !slices.Contains(s.services, service) {
		return nil, api.Errorf(api.APIMethodUnknown, "no service %.80q; send a POST request to /SERVICE/METHOD, where SERVICE is one of %s", service, strings.Join(s.services, ", "))
	}
	d, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	described, ok := d.(protoreflect.ServiceDescriptor)
	if !ok {
		return nil, nil
	}
	if m := described.Methods().ByName(protoreflect.Name(name)); m != nil {
		return m, nil
	}
	var names []string
	for i := range described.Methods().Len() {
		names = append(names, string(described.Methods().Get(i).Name()))
	}
	return nil, api.Errorf(api.APIMethodUnknown, "%s has no method %.80q; its methods are %s", service, name, strings.Join(names, ", "))
}

// interceptor runs between package connect and the handlers. It counts and translates errors, and completes requests.
type interceptor struct{ svc *rpc.Service }

func (i interceptor) translate(err error) error {
	if refused, ok := errors.AsType[*api.Error](err); ok && i.svc != nil {
		_ = i.svc.Refused(refused) // the same error
	}
	return toConnect(err)
}

// WrapUnary wraps the handler of a unary method.
func (i interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		received(ctx, r.Header(), r.Any())
		if err := deferredError(r.Any()); err != nil {
			return nil, i.translate(err)
		}
		out, err := next(ctx, r)
		if err != nil {
			return nil, i.translate(err)
		}
		return bypassCodec(ctx, r, out)
	}
}

// WrapStreamingClient is for clients only.
func (interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler wraps the handler of a streaming method.
func (i interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, c connect.StreamingHandlerConn) error {
		err := next(ctx, receiver{c, ctx})
		if c.Spec().StreamType == connect.StreamTypeBidi { // a session can end with the same error as its calls
			return toConnect(err)
		}
		return i.translate(err)
	}
}

type receiver struct {
	connect.StreamingHandlerConn
	ctx context.Context
}

func (r receiver) Receive(m any) error {
	err := r.StreamingHandlerConn.Receive(m)
	received(r.ctx, r.RequestHeader(), m)
	if err == nil {
		return toConnect(deferredError(m))
	}
	return err //nolint:wrapcheck // package connect checks for io.EOF
}

// received is called for each message after it was decoded.
func received(ctx context.Context, header http.Header, m any) {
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

// addTraceContext adds the W3C trace context of the HTTP or gRPC request to the metadata of a call, unless the request has its own. It
// omits a header that does not fit or is not UTF-8, because tracing must not make a call fail.
func addTraceContext(metadata *map[string]string, header http.Header) {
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

// traceState combines the tracestate headers. If they are too long, it removes whole members from the end, as W3C Trace Context requires.
func traceState(header http.Header) string {
	state := strings.Join(header.Values("tracestate"), ",")
	if len(state) > protocol.MaxValue {
		state = state[:max(strings.LastIndexByte(state[:protocol.MaxValue+1], ','), 0)]
	}
	return strings.Trim(state, ", ")
}
