package sock

import (
	"context"
	"net"
)

// A Dialer connects to the unix socket at a path.
type Dialer func(ctx context.Context, path string) (net.Conn, error)

type dialerKey struct{}

// WithDialer returns a context for which DialUnix calls dial. Tests use it to run the commands against nodes in memory.
func WithDialer(ctx context.Context, dial Dialer) context.Context {
	return context.WithValue(ctx, dialerKey{}, dial)
}

// DialUnix connects to the unix socket at a path.
func DialUnix(ctx context.Context, path string) (net.Conn, error) {
	if dial, ok := ctx.Value(dialerKey{}).(Dialer); ok {
		return dial(ctx, path)
	}
	var d net.Dialer
	return d.DialContext(ctx, "unix", path)
}
