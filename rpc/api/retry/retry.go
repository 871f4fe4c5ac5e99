// Package retry repeats a call where its handler did not run. The Go library and the command use it for their option
// `retry`. It works on the messages of the API, so that no field is lost, and leaves the sending to its caller.
//
// This package is not public API, and can change in any release.
package retry

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/rpc/api"
)

// A Fate is what the error of an attempt means for the next one.
type Fate int

const (
	// MayHaveRun means that the request may have been sent. It is never repeated.
	MayHaveRun Fate = iota
	// RefusedForNow means that nothing was sent, for a reason that passes.
	RefusedForNow
	// Refused means that nothing was sent, and that the request may be wrong. That ends a call without results. A call
	// that has some goes on, because a sidecar has accepted its request before, and only the cluster has changed.
	Refused
	// Abandoned means that nothing was sent, and that the caller must not wait for another sidecar.
	Abandoned
)

// FateOf returns the fate of an attempt that the sidecar has refused with an error code.
func FateOf(code api.Reason) Fate {
	switch code { //nolint:exhaustive // all other codes mean the same
	case api.NoOwner, api.NotJoined, api.TooManyCalls, api.CallRefused, api.ShuttingDown:
		return RefusedForNow
	default:
		return Refused
	}
}

// firstPause is the pause before the second attempt. Later ones double, up to restart.RetryMax.
const firstPause = restart.RetryMax / 50

// Reserve returns the last part of its timeout, in which a call to many nodes no longer begins. With less time, it
// would time out on healthy nodes, and each would get a recovery.
func Reserve(timeout time.Duration) time.Duration { return min(timeout/10, 500*time.Millisecond) }

// Attempts spreads the attempts of one call over its timeout.
type Attempts struct {
	end   time.Time
	pause time.Duration
}

// Within returns the Attempts of a call that begins now.
func Within(timeout time.Duration) *Attempts {
	return &Attempts{end: time.Now().Add(timeout), pause: firstPause}
}

// Next pauses, and returns the timeout of the next attempt. It returns false if less than reserve would be left.
func (a *Attempts) Next(ctx context.Context, reserve time.Duration) (left time.Duration, ok bool) {
	pause := a.pause/2 + rand.N(a.pause/2)
	a.pause = min(2*a.pause, restart.RetryMax)
	// An attempt without time for its reply would only turn executed from no into maybe.
	if time.Until(a.end) < pause+max(reserve, firstPause) || idle.Sleep(ctx, pause) != nil {
		return 0, false
	}
	left = time.Until(a.end)
	return left, left > 0
}
