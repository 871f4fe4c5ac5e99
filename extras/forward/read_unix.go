//go:build unix && !linux

package forward

import (
	"errors"
	"syscall"
)

// wouldBlock reads from a socket, and reports whether it had neither data nor an error.
func wouldBlock(fd uintptr) bool {
	var one [1]byte
	_, err := syscall.Read(int(fd), one[:])
	return errors.Is(err, syscall.EAGAIN)
}
