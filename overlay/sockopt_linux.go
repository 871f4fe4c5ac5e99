package overlay

import (
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tune sets socket options: how long sent data can stay unacknowledged before the connection breaks (RFC 5482), and how
// many unsent bytes the kernel holds.
func tune(conn *net.TCPConn, unacked time.Duration, notSent int) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return fmt.Errorf("set socket options: %w", err)
	}
	var optErr error
	err = raw.Control(func(fd uintptr) {
		optErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unacked.Milliseconds()))
		if optErr == nil {
			optErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, notSent)
		}
	})
	if err == nil {
		err = optErr
	}
	if err != nil {
		return fmt.Errorf("set socket options: %w", err)
	}
	return nil
}

// losesPackets reports whether TCP has sent data again, or has received data after a gap.
func losesPackets(conn net.Conn) (lost bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails if the connection is closed
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		lost = err == nil && (info.Bytes_retrans > 0 || info.Rcv_ooopack > 0)
	})
	return lost
}
