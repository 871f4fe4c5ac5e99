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
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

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

// handleStandardServices adds the health check and the reflection of gRPC. Their streams end when the server stops.
func (s *Server) handleStandardServices() {
	reflector := grpcreflect.NewStaticReflector(append(slices.Clone(s.services), grpchealth.HealthV1ServiceName)...)
	add := func(service string, create func(options ...connect.HandlerOption) (string, http.Handler)) {
		s.handle(service, func() (string, http.Handler) {
			path, h := create(s.options()...)
			return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if name := strings.TrimPrefix(r.URL.Path, path); !slices.Contains([]string{"Check", "List", "Watch", "ServerReflectionInfo"}, name) {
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
	add(grpchealth.HealthV1ServiceName, health{s}.handler)
	add(grpcreflect.ReflectV1ServiceName, func(o ...connect.HandlerOption) (string, http.Handler) {
		return grpcreflect.NewHandlerV1(reflector, o...)
	})
	add(grpcreflect.ReflectV1AlphaServiceName, func(o ...connect.HandlerOption) (string, http.Handler) {
		return grpcreflect.NewHandlerV1Alpha(reflector, o...)
	})
}

// health reports that the server and its services are available. GetStatus reports whether the node is ready.
type health struct{ *Server }

// handler serves the health service. Package grpchealth has no List, and its Watch fails for an unknown service.
func (h health) handler(options ...connect.HandlerOption) (string, http.Handler) {
	path, check := grpchealth.NewHandler(h, options...)
	mux := http.NewServeMux()
	mux.Handle(path, check)
	mux.Handle(path+"List", connect.NewUnaryHandlerSimple(path+"List", h.list, options...))
	mux.Handle(path+"Watch", connect.NewServerStreamHandlerSimple(path+"Watch", h.watch, options...))
	return path, mux
}

func (h health) knows(service string) bool {
	return service == "" || slices.Contains(h.services, service)
}

// Check returns the state of the server or of one service.
func (h health) Check(_ context.Context, r *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	if !h.knows(r.Service) {
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("no service %.80q", r.Service))
	}
	return &grpchealth.CheckResponse{Status: grpchealth.StatusServing}, nil
}

func (h health) list(context.Context, *healthv1.HealthListRequest) (*healthv1.HealthListResponse, error) {
	serving := &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_SERVING}
	statuses := map[string]*healthv1.HealthCheckResponse{"": serving}
	for _, service := range h.services {
		statuses[service] = serving
	}
	return &healthv1.HealthListResponse{Statuses: statuses}, nil
}

// watch sends the state once, because it is the same until the server stops. The call stays open, also for an unknown service.
func (h health) watch(ctx context.Context, r *healthv1.HealthCheckRequest, out *connect.ServerStream[healthv1.HealthCheckResponse]) error {
	status := healthv1.HealthCheckResponse_SERVING
	if !h.knows(r.GetService()) {
		status = healthv1.HealthCheckResponse_SERVICE_UNKNOWN
	}
	if err := out.Send(&healthv1.HealthCheckResponse{Status: status}); err != nil {
		return fmt.Errorf("send the health: %w", err)
	}
	<-ctx.Done()
	return nil
}
