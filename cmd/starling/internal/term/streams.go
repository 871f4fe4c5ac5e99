package term

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
)

// output remembers its first error, so that a command need not check each line that it prints.
type output struct {
	to     io.Writer
	failed atomic.Pointer[error]
}

// Checked returns a writer for the result of a command. WriteError reports whether it has lost anything.
func Checked(w io.Writer) io.Writer { return &output{to: w} }

func (o *output) Write(data []byte) (int, error) {
	n, err := o.to.Write(data)
	if err != nil && !errors.Is(err, syscall.EPIPE) { // a reader that closes its pipe, such as head, has all it wants
		o.failed.CompareAndSwap(nil, &err)
	}
	return n, err
}

// WriteError returns the first error of a writer from Checked, or nil.
func WriteError(w io.Writer) error {
	if o, ok := w.(*output); ok && o.failed.Load() != nil {
		return *o.failed.Load()
	}
	return nil
}

// Unchecked undoes Checked. A child process needs the file itself, or it would get a pipe instead of the terminal.
func Unchecked(w io.Writer) io.Writer {
	if o, ok := w.(*output); ok {
		return o.to
	}
	return w
}

// AwaitInput returns the result of read, or the error of ctx as soon as ctx ends. Nothing can interrupt a read from a
// terminal or a pipe, so read may go on until the process exits.
func AwaitInput[T any](ctx context.Context, read func() (T, error)) (T, error) {
	var input, none T
	done := make(chan error, 1)
	go func() {
		var err error
		input, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return input, cmp.Or(ctx.Err(), err) // Ctrl-C also ends the writer of a pipe, which cuts the input short
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
