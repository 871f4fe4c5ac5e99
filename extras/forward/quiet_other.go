//go:build !unix

package forward

import "net"

// quietCheck cannot examine a connection on this system, so none is used twice.
func quietCheck(net.Conn) func() bool { return func() bool { return false } }
