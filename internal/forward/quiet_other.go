//go:build !unix

package forward

import "net"

// isQuiet cannot examine a connection on this system, so none is used twice.
func isQuiet(net.Conn) bool { return false }
