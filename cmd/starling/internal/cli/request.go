package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect/v2"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// responseTime is how long a sidecar may take for a response, in addition to the timeout in the request.
const responseTime = 5 * time.Second

// limitAndExplain ends unary requests to a sidecar that does not respond, and converts their errors with explain.
func limitAndExplain(open connect.ClientFunc) connect.ClientFunc {
	return func(ctx context.Context, spec connect.Spec) (connect.ClientStream, error) {
		if spec.StreamType != connect.StreamTypeUnary {
			return open(ctx, spec)
		}
		return &unaryRequest{ctx: ctx, client: open, spec: spec}, nil
	}
}

// A unaryRequest makes the whole exchange in Receive, because its time limit depends on the message.
type unaryRequest struct {
	ctx     context.Context
	client  connect.ClientFunc
	spec    connect.Spec
	message any
}

func (r *unaryRequest) Send(m any) error {
	r.message = m
	return nil
}

func (*unaryRequest) SendHeaders() error { return nil }
func (*unaryRequest) CloseSend() error   { return nil }
func (*unaryRequest) Close() error       { return nil }

func (r *unaryRequest) Receive(response any) error {
	ctx, cancel := withLimit(r.ctx, r.message)
	defer cancel()
	stream, err := r.client(ctx, r.spec)
	if err != nil {
		return explain(ctx, err)
	}
	defer func() { _ = stream.Close() }() // the response is complete, or an error is returned
	err = errors.Join(stream.Send(r.message), stream.CloseSend())
	if err == nil || errors.Is(err, io.EOF) { // after io.EOF, the response has the error
		err = stream.Receive(response)
	}
	return explain(ctx, err)
}

// withLimit returns a context that ends when the response to a request is overdue.
func withLimit(ctx context.Context, request any) (context.Context, context.CancelFunc) {
	if m, ok := request.(*starlingv1.MulticallRequest); ok && m.GetRolling() != nil {
		return context.WithCancel(ctx) // its timeout applies to each batch
	}
	limit := responseTime
	if with, ok := request.(interface{ GetTimeout() string }); ok {
		timeout, _ := time.ParseDuration(with.GetTimeout()) // the sidecar checks it
		limit += timeout
	}
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("the sidecar did not respond within %v", limit))
}
