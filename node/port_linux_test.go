package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/rpc/hold"
)

func listenOn(t testing.TB, network, host string) (*net.TCPListener, *applicationPort) {
	t.Helper()
	l, err := net.ListenTCP(network, &net.TCPAddr{IP: net.ParseIP(host)})
	if errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EADDRNOTAVAIL) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l, newApplicationPort(l.Addr().(*net.TCPAddr).Port, overlay.Network{})
}

// connectTo leaves both ends of a connection open.
func connectTo(t testing.TB, l net.Listener) (client, server net.Conn) {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err == nil {
		server, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func TestAPortIsOpenOnlyWhileASocketListensAndALookMakesNoConnection(t *testing.T) {
	for _, c := range [][2]string{{"tcp4", "127.0.0.1"}, {"tcp4", "127.0.0.2"}, {"tcp6", "::1"}} {
		t.Run(c[1], func(t *testing.T) {
			listenOn(t, c[0], c[1]) // a listener on another port does not count
			l, port := listenOn(t, c[0], c[1])

			if got := port.look(t.Context()); got != hold.Open {
				t.Errorf("got %d and %v, want an open port", got, port.err())
			}
			client, server := connectTo(t, l)
			if server.RemoteAddr().String() != client.LocalAddr().String() {
				t.Error("the look has left a connection in the listen queue")
			}

			_ = l.Close()
			if got := port.look(t.Context()); got != hold.Closed {
				t.Errorf("got %d and %v, want a closed port although a connection remains", got, port.err())
			}
		})
	}
}

// BenchmarkLook measures a closed port, for which the kernel searches both IPv4 and IPv6.
func BenchmarkLook(b *testing.B) {
	for _, others := range []int{0, 2000} {
		b.Run(fmt.Sprint(others, " listeners and connections"), func(b *testing.B) {
			closed, port := listenOn(b, "tcp4", "127.0.0.1")
			for range others {
				l, _ := listenOn(b, "tcp4", "127.0.0.1")
				connectTo(b, l)
			}
			_ = closed.Close()

			var times []time.Duration
			for b.Loop() {
				began := time.Now()
				if port.look(b.Context()) != hold.Closed {
					b.Fatal("want a closed port:", port.err())
				}
				times = append(times, time.Since(began))
			}
			slices.Sort(times)
			b.ReportMetric(float64(times[len(times)/2]), "median-ns")
		})
	}
}
