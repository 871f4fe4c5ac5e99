// Package poll lets a test wait on the real clock for something that reports no event.
package poll

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Until calls condition at an interval until it returns nil. If ctx ends first, Until returns the cause and the last
// error of the condition.
func Until(ctx context.Context, every time.Duration, condition func() error) error {
	ticks := time.Tick(every)
	for {
		err := condition()
		if err == nil {
			return nil
		}
		select {
		case <-ticks:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// Within is Until with a limit. It also works in the cleanup of a test, whose context has ended by then.
func Within(limit, every time.Duration, condition func() error) error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), limit, fmt.Errorf("not within %v", limit))
	defer cancel()
	return Until(ctx, every, condition)
}

// True turns a function that reports success into a condition.
func True(isSo func() bool) func() error {
	return func() error {
		if !isSo() {
			return errNotYet
		}
		return nil
	}
}

var errNotYet = errors.New("the condition is false")
