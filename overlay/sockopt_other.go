//go:build !linux

package overlay

import (
	"net"
	"time"
)

// limitUnacked does nothing on this system. Write timeouts and pings detect broken links later.
func limitUnacked(*net.TCPConn, time.Duration) error { return nil }

// limitNotSent does nothing on this system.
func limitNotSent(*net.TCPConn, int) error { return nil }

// losesPackets is not known on this system.
func losesPackets(net.Conn) bool { return false }

// hasSentWithin is not known on this system.
func hasSentWithin(net.Conn, time.Duration) bool { return false }
