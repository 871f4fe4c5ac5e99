// Package freeport reserves ports for tests that must know a port before they listen on it, or that listen on it several times.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

const first, count = 20000, 10000

// Reserve returns a port of 127.0.0.1 that is free for TCP and UDP. No other process gets it by accident until the test ends: it is below the
// range from which the kernel selects ports (from 32768 on Linux, from 49152 elsewhere), and a socket on a lower port is its lock.
func Reserve(t testing.TB) int {
	t.Helper()
	var lc net.ListenConfig
	for range 100 {
		port := first + rand.IntN(count)
		lock, err := lc.ListenPacket(t.Context(), "udp", address(port-count))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })
		tcp, err := lc.Listen(t.Context(), "tcp", address(port))
		if err != nil {
			continue
		}
		udp, err := lc.ListenPacket(t.Context(), "udp", address(port))
		_ = tcp.Close()
		if err == nil {
			_ = udp.Close()
			return port
		}
	}
	t.Fatal("found no free port after 100 attempts")
	return 0
}

// Address is like Reserve, and returns the port with its host.
func Address(t testing.TB) string {
	t.Helper()
	return address(Reserve(t))
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
