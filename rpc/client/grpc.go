//go:build !starling_nogrpc

package client

import (
	"context"
	"fmt"
	"math"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Connect returns a gRPC connection to a unix socket. It connects when it is first used.
//
// Because of this function, every program that imports the package links gRPC. The build tag starling_nogrpc removes both.
//
// Deprecated: Use [HTTPClient] with the clients in package starlingv1connect.
func Connect(socket string) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///localhost",
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the permissions of the socket protect it
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dialUnix(ctx, socket) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))) // the sidecar has lower limits
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", socket, err)
	}
	return conn, nil
}
