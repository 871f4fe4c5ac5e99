//go:build !linux

package node

import (
	"context"
	"net"
)

// hasListener connects to a TCP port on the loopback interface. These systems are only for development.
func hasListener(ctx context.Context, port int) (bool, error) {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	return accepts(ctx, dial, "localhost", port)
}
