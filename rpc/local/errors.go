package local

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/connect/v2/connectproto"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
)

// toConnect returns an error for package connect, which would not send the text of any other. It adds the error code as
// google.rpc.ErrorInfo.
func toConnect(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		info, _ := connectproto.NewErrorDetail(&errdetails.ErrorInfo{Reason: string(e.Reason), Domain: "starling"})
		return connect.NewError(connect.Code(e.Code()), e.Text).WithDetail(info)
	}
	if _, ok := errors.AsType[*connect.Error](err); ok || err == nil {
		return err
	}
	code := connect.CodeUnknown
	switch {
	case errors.Is(err, rpc.ErrInterrupted):
		code = connect.CodeUnavailable
	case errors.Is(err, context.Canceled):
		code = connect.CodeCanceled
	case errors.Is(err, context.DeadlineExceeded):
		code = connect.CodeDeadlineExceeded
	}
	return connect.NewError(code, err.Error())
}

var errorWriter = connecthttp.NewErrorWriter()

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

// method returns the description of a method, or an error that lists what exists. It returns nil for the
// reflection of gRPC, which has no description.
func (s *Server) method(service, name string) (protoreflect.MethodDescriptor, *api.Error) {
	if !slices.Contains(s.services, service) {
		return nil, api.Errorf(api.APIMethodUnknown, "no service %.80q; send a POST request to /SERVICE/METHOD, where SERVICE is one of %s", service, strings.Join(s.services, ", "))
	}
	d, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	described, ok := d.(protoreflect.ServiceDescriptor)
	if !ok && name == "ServerReflectionInfo" {
		return nil, nil
	}
	if !ok {
		return nil, api.Errorf(api.APIMethodUnknown, "%s has no method %.80q", service, name)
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
