//go:build unix

package forward

import (
	"net"
	"syscall"
)

// quietCheck returns a function that reports whether a connection is open and has no unread data. That function does not wait.
func quietCheck(c net.Conn) func() bool {
	never := func() bool { return false }
	socket, ok := c.(syscall.Conn)
	if !ok {
		return never
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return never
	}
	var quiet bool
	read := func(fd uintptr) { quiet = wouldBlock(fd) }
	return func() bool { return raw.Control(read) == nil && quiet }
}
