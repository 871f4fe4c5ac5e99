//go:build unix

package forward

import (
	"cmp"
	"syscall"
)

// resetOnClose makes a TCP socket skip TIME_WAIT.
func resetOnClose(socket syscall.RawConn) error {
	var refused error
	err := socket.Control(func(fd uintptr) {
		refused = syscall.SetsockoptLinger(int(fd), syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1})
	})
	return cmp.Or(err, refused)
}
