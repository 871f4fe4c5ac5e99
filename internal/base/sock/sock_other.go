//go:build !linux || race

package sock

import "net"

// New returns the connection unchanged. On other systems, system calls have other rules, and the race detector must see
// all reads and writes.
func New(c net.Conn) net.Conn { return c }
