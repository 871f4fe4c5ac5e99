package local

import (
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// kernelNamesPeers reports whether SO_PEERCRED works. In gVisor before November 2025, it returns the process that asks, even for a socket
// without a peer.
var kernelNamesPeers = sync.OnceValue(func() bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }() // it was never connected
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	return err != nil || int(cred.Pid) != os.Getpid()
})

// peerUser returns the user that opened a connection (SO_PEERCRED, unix(7)), and whether it is known.
func peerUser(conn net.Conn) (User, bool) {
	c, ok := conn.(*net.UnixConn)
	if !ok || !kernelNamesPeers() {
		return User{}, false
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return User{}, false
	}
	var cred *unix.Ucred
	if ctl := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); ctl != nil || err != nil {
		return User{}, false
	}
	return User{UID: cred.Uid, GID: cred.Gid, Known: true}, true
}
