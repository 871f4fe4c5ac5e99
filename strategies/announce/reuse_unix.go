//go:build unix

package announce

import (
	"errors"
	"syscall"
)

// reuse lets several sidecars on one machine use the same port. Each of them receives all multicast and broadcast packets.
func reuse(_, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		for _, option := range reuseOptions {
			failed = errors.Join(failed, syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, option, 1))
		}
	})
	if err != nil {
		return err
	}
	return failed
}
