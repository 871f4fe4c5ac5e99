package memory

import (
	"context"
	"sync/atomic"
)

type responseKey struct{}

// HoldResponse returns a context for one request. The memory of its response stays counted. taken returns the number of bytes once. The
// transport must give them back when it has written the response.
func HoldResponse(ctx context.Context) (_ context.Context, taken func() int) {
	held := new(atomic.Int64)
	return context.WithValue(ctx, responseKey{}, held), func() int { return int(held.Swap(0)) }
}

// HandOver passes n bytes of a response, which were taken from b, on to the transport.
func HandOver(ctx context.Context, b *Budget, n int) {
	if held, ok := ctx.Value(responseKey{}).(*atomic.Int64); ok {
		held.Add(int64(n))
	} else {
		b.Give(n)
	}
}
