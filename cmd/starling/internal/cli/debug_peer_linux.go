package cli

import (
	"net"
	"syscall"
)

// processAt returns the process that listens at a unix socket (SO_PEERCRED, unix(7)), or 0 if it is not known. It also works if the process
// hangs.
func processAt(socket string) (pid int) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return 0
	}
	defer func() { _ = c.Close() }() // nothing was written
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // an error leaves 0
		if cred, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	})
	return pid
}
