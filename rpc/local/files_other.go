//go:build !unix

package local

import "syscall"

// connectionsLimit returns how many connections one user can have. These systems have no limit of file descriptors.
func connectionsLimit() int { return connectionsMax }

// keepPrivate does nothing, because a socket has no mode on these systems.
func keepPrivate(_, _ string, _ syscall.RawConn) error { return nil }
