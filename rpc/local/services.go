package local

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"

	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/buckets"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// calls serves RpcService. The unary methods are those of rpc.Service.
type calls struct {
	*rpc.Service
	srv *Server
}

// MulticallStream sends the result of each node as soon as it is known.
func (c *calls) MulticallStream(ctx context.Context, r *starlingv1.MulticallRequest, out *connect.ServerStream[starlingv1.MulticallStreamResponse]) error {
	return c.Service.MulticallStream(ctx, r, out.Send)
}

// Session serves a session over gRPC.
func (c *calls) Session(ctx context.Context, s *connect.BidiStream[starlingv1.SessionRequest, starlingv1.SessionResponse]) error {
	b, _ := ctx.Value(bodyKey{}).(*body)
	return c.srv.serveSession(ctx, &grpcStream{stream: s}, func() { _ = b.Close() })
}

// Poll waits for a request or an event.
func (c *calls) Poll(ctx context.Context, r *starlingv1.PollRequest) (*starlingv1.PollResponse, error) {
	return c.srv.leases.poll(ctx, r)
}

// Respond returns the reply to a request that Poll returned.
func (c *calls) Respond(_ context.Context, r *starlingv1.RespondRequest) (*starlingv1.RespondResponse, error) {
	return c.srv.leases.respond(r)
}

// members serves MembershipService. The unary methods are those of rpc.Service.
type members struct{ *rpc.Service }

// WatchMembers sends the members and then their changes.
func (m members) WatchMembers(ctx context.Context, _ *starlingv1.WatchMembersRequest, out *connect.ServerStream[starlingv1.WatchMembersResponse]) error {
	return m.Members.Watch(ctx, out.Send)
}

// state serves StateService. The unary methods are those of entries.Service.
type state struct{ *buckets.Service }

// WatchEntries sends the entries and then their changes.
func (s state) WatchEntries(ctx context.Context, r *starlingv1.WatchEntriesRequest, out *connect.ServerStream[starlingv1.WatchEntriesResponse]) error {
	return s.Service.WatchEntries(ctx, r, out.Send)
}

// HoldEntry writes an entry that exists as long as the request is open.
func (s state) HoldEntry(ctx context.Context, r *starlingv1.HoldEntryRequest, out *connect.ServerStream[starlingv1.HoldEntryResponse]) error {
	return s.Service.HoldEntry(ctx, r, out.Send)
}

// Lead reports each change of the leader.
func (s state) Lead(ctx context.Context, r *starlingv1.LeadRequest, out *connect.ServerStream[starlingv1.LeadResponse]) error {
	return s.Service.Lead(ctx, r, out.Send)
}

// handleReflection adds the reflection of gRPC. Its streams end when the server stops.
func (s *Server) handleReflection() {
	reflector := grpcreflect.NewStaticReflector(slices.Clone(s.services)...)
	add := func(service string, create func(*grpcreflect.Reflector, ...connect.HandlerOption) (string, http.Handler)) {
		s.handle(service, func() (string, http.Handler) {
			path, h := create(reflector, s.options()...)
			return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if name := strings.TrimPrefix(r.URL.Path, path); name != "ServerReflectionInfo" {
					s.fail(w, r, api.Errorf(api.APIMethodUnknown, "%s has no method %.80q", service, name))
					return
				}
				ctx, cancel := context.WithCancel(r.Context())
				defer cancel()
				defer context.AfterFunc(s.stopping, cancel)()
				h.ServeHTTP(w, r.WithContext(ctx))
			})
		})
	}
	add(grpcreflect.ReflectV1ServiceName, grpcreflect.NewHandlerV1)
	add(grpcreflect.ReflectV1AlphaServiceName, grpcreflect.NewHandlerV1Alpha)
}
