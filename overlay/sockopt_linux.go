package overlay

import (
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnacked sets how long sent data can stay unacknowledged before the connection breaks (RFC 5482).
func limitUnacked(conn *net.TCPConn, d time.Duration) error {
	return setOption(conn, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}

// limitNotSent sets how many unsent bytes the kernel holds.
func limitNotSent(conn *net.TCPConn, bytes int) error {
	return setOption(conn, unix.TCP_NOTSENT_LOWAT, bytes)
}

func setOption(conn *net.TCPConn, option, value int) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return fmt.Errorf("set socket options: %w", err)
	}
	var optErr error
	err = raw.Control(func(fd uintptr) {
		optErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value)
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
func losesPackets(conn net.Conn) bool {
	info := infoOf(conn)
	return info != nil && (info.Bytes_retrans > 0 || info.Rcv_ooopack > 0)
}

// hasSentWithin reports whether TCP has both sent data and received an acknowledgment within a time. A peer that does
// not read allows no data, and one without power acknowledges nothing. The time is extended by four round trips,
// because TCP pauses after a lost packet.
func hasSentWithin(conn net.Conn, d time.Duration) bool {
	info := infoOf(conn)
	if info == nil {
		return false
	}
	pause := time.Duration(max(info.Last_data_sent, info.Last_ack_recv)) * time.Millisecond
	return pause < d+4*time.Duration(info.Rtt)*time.Microsecond
}

// infoOf returns the state of a TCP connection, or nil.
func infoOf(conn net.Conn) (info *unix.TCPInfo) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	_ = raw.Control(func(fd uintptr) { // it fails if the connection is closed
		if got, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = got
		}
	})
	return info
}
