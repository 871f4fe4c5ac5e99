package forward

import (
	"context"
	"errors"
	"net"
	"syscall"
)

// dialSystem is the Dialer for the sockets of the operating system.
//
// If a closed port is in the range of source ports, the kernel sometimes connects a socket to itself. Package net
// closes that socket and tries again, but TIME_WAIT would keep the application from listening for a minute. So a socket
// closes with a reset until it is known to have a peer.
func dialSystem(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: -1}
	if network == "unix" {
		return dialer.DialContext(ctx, network, address)
	}
	dialer.Control = func(_, _ string, socket syscall.RawConn) error { return resetOnClose(socket) }
	c, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if c.LocalAddr().String() == c.RemoteAddr().String() { // package net accepts its third attempt
		_ = c.Close() // nothing was written
		return nil, syscall.ECONNREFUSED
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		if err := tcp.SetLinger(-1); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}
