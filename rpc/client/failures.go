package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// In each failurePeriod, the log gets at most failuresEach lines for one method, role or bucket, and failuresMax in
// total. With fewer, it would miss causes. With more, a handler that fails for each message would flood it.
const (
	failurePeriod = 10 * time.Second
	failuresEach  = 10
	failuresMax   = 100
)

// failureLog logs the failures that no caller receives, at a limited rate.
type failureLog struct {
	log func() *slog.Logger

	mu      sync.Mutex     // guards the rest
	until   time.Time      // the end of the period
	lines   map[string]int // of the period, by name
	total   int
	omitted int
}

// add logs a failure of the method, role or bucket with a name.
func (l *failureLog) add(message, kind, name string, details ...any) {
	if l.admit(name) {
		l.log().Error(message, append([]any{kind, name}, details...)...) //nolint:sloglint // callers pass constants
	}
}

func (l *failureLog) admit(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); !now.Before(l.until) {
		l.until = now.Add(failurePeriod)
		l.lines = map[string]int{}
		l.total = 0
	}
	if l.lines[name] < failuresEach && l.total < failuresMax {
		l.lines[name]++
		l.total++
		return true
	}
	if l.omitted == 0 {
		time.AfterFunc(time.Until(l.until), l.flush)
	}
	l.omitted++
	return false
}

// flush logs how many failures were omitted.
func (l *failureLog) flush() {
	l.mu.Lock()
	omitted := l.omitted
	l.omitted = 0
	l.mu.Unlock()
	if omitted > 0 {
		l.log().Error("more failures occurred than the log shows", "omitted", omitted)
	}
}

// isCancellation reports whether the error of a handler or a leader only repeats that its context has ended.
func isCancellation(ctx context.Context, err error) bool {
	if ctx.Err() == nil {
		return false
	}
	// The calls of that code end together with its context, and can return any of these errors.
	isDisconnected := errors.Is(err, ErrConnectionLost) || errors.Is(err, ErrClosed) || isEarly(err)
	return isDisconnected || isKilled(err) || errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))
}

// isKilled reports whether a signal has ended a command. That is how exec.CommandContext reports a cancellation.
func isKilled(err error) bool {
	var exit interface{ ExitCode() int }
	return errors.As(err, &exit) && exit.ExitCode() == -1
}
