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
