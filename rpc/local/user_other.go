//go:build !linux

package local

import "net"

func kernelNamesPeers() bool { return false }

// peerUser is not available on this operating system.
func peerUser(net.Conn) (User, bool) { return User{}, false }
