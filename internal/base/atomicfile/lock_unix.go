//go:build linux || darwin

package atomicfile

import (
	"errors"
	"os"
	"syscall"
)

// isLockedElsewhere takes the lock of a file if it is free. Closing the file releases it.
func isLockedElsewhere(f *os.File) bool {
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
