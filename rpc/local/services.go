package local

import (
	"context"
	"slices"

	"connectrpc.com/connect/v2"
	"connectrpc.com/grpcreflect/v2"

	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/buckets"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// calls serves RpcService. The unary methods are those of rpc.Service.
type calls struct {
	*rpc.Service
	srv *Server
}

// MulticallStream sends the result of each node as soon as it is known.
func (c *calls) MulticallStream(
	ctx context.Context, r *starlingv1.MulticallRequest, out starlingv1connect.RpcServiceMulticallStreamServerStream,
) error {
	return c.Service.MulticallStream(ctx, r, out.Send)
}

// Session serves a session over gRPC.
func (c *calls) Session(ctx context.Context, s starlingv1connect.RpcServiceSessionServerStream) error {
	b, _ := ctx.Value(bodyKey{}).(*body)
	return c.srv.serveSession(ctx, &grpcStream{stream: s}, func() { _ = b.Close() })
}

// Poll waits for a request or an event.
func (c *calls) Poll(ctx context.Context, r *starlingv1.PollRequest) (*starlingv1.PollResponse, error) {
	return c.srv.leases.poll(ctx, r)
}

// Respond returns the reply to a request that Poll returned.
func (c *calls) Respond(_ context.Context, r *starlingv1.RespondRequest) (*starlingv1.RespondResponse, error) {
	late, err := c.srv.leases.respond(r.GetLease(), r.GetReply())
	if err != nil {
		return nil, err
	}
	return &starlingv1.RespondResponse{Late: late}, nil
}

// members serves MembershipService. The unary methods are those of rpc.Service.
type members struct{ *rpc.Service }

// WatchMembers sends the members and then their changes.
func (m members) WatchMembers(
	ctx context.Context, _ *starlingv1.WatchMembersRequest,
	out starlingv1connect.MembershipServiceWatchMembersServerStream,
) error {
	return m.Members.Watch(ctx, out.Send)
}

// state serves StateService. The unary methods are those of entries.Service.
type state struct{ *buckets.Service }

// WatchEntries sends the entries and then their changes.
func (s state) WatchEntries(
	ctx context.Context, r *starlingv1.WatchEntriesRequest, out starlingv1connect.StateServiceWatchEntriesServerStream,
) error {
	return s.Service.WatchEntries(ctx, r, out.Send)
}

// HoldEntry writes an entry that exists as long as the request is open.
func (s state) HoldEntry(
	ctx context.Context, r *starlingv1.HoldEntryRequest, out starlingv1connect.StateServiceHoldEntryServerStream,
) error {
	return s.Service.HoldEntry(ctx, r, out.Send)
}

// Lead reports each change of the leader.
func (s state) Lead(
	ctx context.Context, r *starlingv1.LeadRequest, out starlingv1connect.StateServiceLeadServerStream,
) error {
	return s.Service.Lead(ctx, r, out.Send)
}

// handleReflection adds the reflection of gRPC, for the services that the server has so far.
func (s *Server) handleReflection() {
	services := slices.Clone(s.services)
	names := grpcreflect.WithNamer(grpcreflect.NamerFunc(func() []string { return services }))
	for _, service := range []string{grpcreflect.ReflectV1ServiceName, grpcreflect.ReflectV1AlphaServiceName} {
		s.handle(service, func(server *connect.Server) { grpcreflect.Register(server, names) })
	}
}
