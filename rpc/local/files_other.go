//go:build !unix

package local

// connectionsLimit returns how many connections one user can have. These systems have no limit of file descriptors.
func connectionsLimit() int { return connectionsMax }
