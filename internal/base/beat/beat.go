// Package beat lets all periodic work of a node run at the same moments. To wake an idle process costs more CPU time
// than most of this work. The package is not for timeouts, and not for pauses with a minimum length.
package beat

import (
	"context"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

type originKey struct{}

// With returns a context in which all periods are counted from origin.
func With(ctx context.Context, origin time.Time) context.Context {
	return context.WithValue(ctx, originKey{}, origin)
}

// Next returns a channel that receives the time when the current period ends. Periods that are multiples of
// half a second end together with those of the overlay. If ctx has no origin, the period begins now.
func Next(ctx context.Context, period time.Duration) <-chan time.Time {
	origin, ok := ctx.Value(originKey{}).(time.Time)
	if !ok {
		return time.After(period)
	}
	return time.After(time.Until(deadline.Next(time.Now(), origin, period)))
}
