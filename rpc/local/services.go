package local

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/rpc"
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
	return m.Service.WatchMembers(ctx, out.Send)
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

// handleStandardServices adds the health check and the reflection of gRPC. Their streams end when the server stops.
func (s *Server) handleStandardServices() {
	options := s.options()
	reflector := grpcreflect.NewStaticReflector(append(slices.Clone(s.services), grpchealth.HealthV1ServiceName)...)
	add := func(path string, h http.Handler) {
		s.handle(path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if name := strings.TrimPrefix(r.URL.Path, path); !slices.Contains([]string{"Check", "Watch", "ServerReflectionInfo"}, name) {
				s.fail(w, r, api.Errorf(api.APIMethodUnknown, "%s has no method %.80q", strings.Trim(path, "/"), name))
				return
			}
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(s.stopping, cancel)()
			h.ServeHTTP(w, r.WithContext(ctx))
		}))
	}
	add(grpchealth.NewHandler(health{s}, options...))
	add(grpcreflect.NewHandlerV1(reflector, options...))
	add(grpcreflect.NewHandlerV1Alpha(reflector, options...))
}

// health reports that the server and its services are available. GetStatus reports whether the node is ready.
type health struct{ *Server }

// Check returns the state of the server or of one service.
func (h health) Check(_ context.Context, r *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	if r.Service != "" && !slices.Contains(h.services, r.Service) {
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("no service %.80q", r.Service))
	}
	return &grpchealth.CheckResponse{Status: grpchealth.StatusServing}, nil
}

// Watch never reports a change, because the state is the same until the server stops.
func (h health) Watch(context.Context, *grpchealth.CheckRequest, func()) (stop func(), err error) {
	return func() {}, nil
}
