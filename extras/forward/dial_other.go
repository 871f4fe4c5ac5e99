//go:build !unix

package forward

import "syscall"

// resetOnClose does nothing on this system, where a node runs only in tests.
func resetOnClose(syscall.RawConn) error { return nil }
