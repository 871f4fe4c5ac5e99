//go:build unix

package local

import "syscall"

// connectionsLimit returns how many connections one user can have. Together, the applications of all users can use a third of the file
// descriptors of the process. The others are for connections to other nodes.
func connectionsLimit() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return connectionsMax
	}
	return min(connectionsMax, max(int(min(files.Cur, 4*connectionsMax))/4, 1))
}

// keepPrivate closes a socket to other users before it has a name, whatever the umask is. Only Linux supports that.
func keepPrivate(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) { _ = syscall.Fchmod(int(fd), 0o600) })
}
