package cli

import (
	"context"
	"errors"
	"io"

	"connectrpc.com/connect/v2"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/notice"
	"github.com/starlingmesh/starling/rpc/client"
)

// Stream is a stream of messages from the sidecar. Receive returns io.EOF after the last one.
type Stream[M any] interface {
	Receive() (*M, error)
	Close() error
}

// Follow opens a stream of the sidecar and passes its messages to each, until each returns false or an error. If the sidecar stops, Follow
// calls stopped, waits for the sidecar, and opens the stream again. It prints on stderr for what it waits, and returns
// nil when ctx ends.
func Follow[M any](
	ctx context.Context, socket string, stderr io.Writer,
	open func(API) (Stream[M], error), each func(*M) (more bool, err error), stopped func(),
) error {
	for first := true; ; first = false {
		sidecar, err := dial(ctx, client.Options{
			Socket: socket, Application: "starling", Wait: !first, Log: notices(stderr),
		})
		if err != nil {
			return unlessEnded(ctx, dialError(err))
		}
		socket = sidecar.Socket()
		_ = sidecar.Close() // the stream has its own connection
		endWait := notice.Wait(func() {
			const text = "starling: waiting until the node has joined its cluster; see `starling status --socket %s`\n"
			term.Fprintf(stderr, text, socket)
		})
		stream, err := open(Connect(socket))
		received := false
		if err == nil {
			var m *M
			for m, err = stream.Receive(); err == nil; m, err = stream.Receive() {
				received = true
				endWait(func() { term.Fprintf(stderr, "starling: the node responds now\n") })
				if more, err := each(m); err != nil || !more {
					_ = stream.Close() // nothing more is read
					return err
				}
			}
			_ = stream.Close() // it has ended
		}
		endWait(nil)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if ctx.Err() != nil || !hasStopped(err, received) {
			return unlessEnded(ctx, explain(ctx, err))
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
