package sock

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
)

// After a failure, Accept waits for acceptPauseMin. The time doubles with each further failure, up to acceptPauseMax.
const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// Accept returns the next connection that accept returns, and its error if the listener is closed or ctx has ended. After any other
// error, for example if the process has no free file descriptor, it calls failed, waits, and tries again. first is false if the
// attempt before failed, too.
func Accept[C net.Conn](ctx context.Context, accept func() (C, error), failed func(err error, first bool)) (C, error) {
	pause := acceptPauseMin
	for {
		c, err := accept()
		if err == nil || errors.Is(err, net.ErrClosed) || ctx.Err() != nil {
			return c, err
		}
		if OutOfDescriptors(err) {
			err = fmt.Errorf("%w; %s", err, DescriptorsFix)
		}
		failed(err, pause == acceptPauseMin)
		_ = idle.Sleep(ctx, pause)
		pause = min(2*pause, acceptPauseMax)
	}
}

// DescriptorsFix is the remedy for an error that OutOfDescriptors recognizes.
const DescriptorsFix = "raise the limit of file descriptors (ulimit -n, or LimitNOFILE with systemd)"

// OutOfDescriptors reports whether the process or the machine has no free file descriptor.
func OutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
