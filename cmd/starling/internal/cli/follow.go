package cli

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/starlingmesh/starling/rpc/client"
)

// Follow opens a stream of the sidecar and passes its messages to each, until each returns false or an error. If the sidecar stops, Follow
// calls stopped, waits for the sidecar, and opens the stream again. It returns nil when ctx ends.
func Follow[M any](ctx context.Context, socket string, open func(API) (*connect.ServerStreamForClient[M], error), each func(*M) (more bool, err error), stopped func()) error {
	for first := true; ; first = false {
		sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: "starling", Wait: !first})
		if err != nil {
			return unlessEnded(ctx, dialError(err))
		}
		socket = sidecar.Socket()
		_ = sidecar.Close() // the stream has its own connection
		stream, err := open(Connect(socket))
		received := false
		if err == nil {
			for stream.Receive() {
				received = true
				if more, err := each(stream.Msg()); err != nil || !more {
					_ = stream.Close() // nothing more is read
					return err
				}
			}
			err = stream.Err()
		}
		if ctx.Err() != nil || !hasStopped(err, received) {
			return unlessEnded(ctx, explain(err))
		}
		stopped()
	}
}

// hasStopped reports whether a stream has ended because the sidecar stopped. If the sidecar was killed, the error is one of package connect
// and has no error code. It does not count before the first message, because the same error could follow again and again.
func hasStopped(err error, received bool) bool {
	failed, ok := errors.AsType[*connect.Error](err)
	return ok && (failed.Code() == connect.CodeUnavailable || received && errorCode(failed) == "")
}

// unlessEnded returns nil if ctx has ended, because Ctrl-C is the normal end.
func unlessEnded(ctx context.Context, err error) error {
	select {
	case <-ctx.Done():
		return nil
	default:
		return err
	}
}
