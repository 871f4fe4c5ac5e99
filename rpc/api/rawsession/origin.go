package rawsession

import (
	"context"
	"time"
)

// An Origin replaces what the Go client reports in Hello about its process. Applications need no such option, so the
// commands and tests of this project pass it in the context of client.Dial.
type Origin struct {
	// StartedAt is the value of Hello.started_at. The client omits a zero time.
	StartedAt time.Time
	// OmitsLastNode makes the client omit Hello.last_node_id.
	OmitsLastNode bool
}

type originKey struct{}

// WithOrigin returns a context that carries o.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the Origin of a context, if it has one.
func OriginOf(ctx context.Context) (Origin, bool) {
	o, ok := ctx.Value(originKey{}).(Origin)
	return o, ok
}
