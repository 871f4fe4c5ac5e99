package disk

import (
	"context"
	"fmt"
	"time"
)

// Reader lets its caller give up on files that do not respond. The zero value is ready to use. It is not safe for
// concurrent use.
type Reader[T any] struct {
	pending chan result[T] // capacity 1; nil unless a read has outlasted its timeout
}

type result[T any] struct {
	content T
	err     error
}

// Read returns the result of read, or an error when ctx ends or the timeout expires. what names the files in that
// error. After a timeout, later calls fail at once until that read has ended, and then one gets its result. So a file
// that hangs blocks only one thread, and a slow one still arrives.
func (r *Reader[T]) Read(ctx context.Context, what string, timeout time.Duration, read func() (T, error)) (T, error) {
	var none T
	if r.pending == nil {
		done := make(chan result[T], 1)
		go func() {
			content, err := read()
			done <- result[T]{content, err}
		}()
		select {
		case got := <-done:
			return got.content, got.err
		case <-ctx.Done():
			return none, ctx.Err()
		case <-time.After(timeout):
			r.pending = done
		}
	}
	select {
	case got := <-r.pending:
		r.pending = nil
		return got.content, got.err
	default:
		return none, fmt.Errorf("reading %s takes longer than %v: %w", what, timeout, context.DeadlineExceeded)
	}
}
