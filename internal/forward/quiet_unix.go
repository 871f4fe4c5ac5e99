//go:build unix

package forward

import (
	"errors"
	"net"
	"syscall"
)

// isQuiet reports whether a connection is open and has no unread data. It does not wait.
func isQuiet(c net.Conn) (quiet bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	return err == nil && raw.Control(func(fd uintptr) {
		var one [1]byte
		quiet = errors.Is(readNow(fd, &one), syscall.EAGAIN)
	}) == nil && quiet
}
