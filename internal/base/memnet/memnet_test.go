package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

const latency = time.Millisecond

var addrA, addrB = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// world has two hosts. a has connected to the listener of b.
type world struct {
	*Network
	t        *testing.T
	a, b     *Host
	listener net.Listener
	ca, cb   *Conn
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		n := New(latency)
		w := &world{Network: n, t: t, a: n.Host(addrA), b: n.Host(addrB)}
		var err error
		w.listener, err = w.b.Listen(t.Context(), ":7000")
		w.want(err, nil)
		ca, err := w.dial()
		w.want(err, nil)
		cb, err := w.listener.Accept()
		w.want(err, nil)
		w.ca, w.cb = ca.(*Conn), cb.(*Conn)
		test(w)
	})
}

func (w *world) dial() (net.Conn, error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	return w.a.Dial(ctx, "10.0.0.2:7000")
}

func (w *world) want(got, want error) {
	w.t.Helper()
	if !errors.Is(got, want) {
		w.t.Fatalf("error %v, want %v", got, want)
	}
}

func (w *world) write(c *Conn, text string) {
	w.t.Helper()
	_, err := c.Write([]byte(text))
	w.want(err, nil)
}

// read reads for a minute at most, and checks the data, the error after it, and when the data or else the error came.
func (w *world) read(c *Conn, text string, end error, after time.Duration) {
	w.t.Helper()
	began := time.Now()
	c.SetReadDeadline(began.Add(time.Minute))
	buf := make([]byte, 100)
	n, err := c.Read(buf)
	if took := time.Since(began); string(buf[:n]) != text || took != after {
		w.t.Fatalf("read %q and %v after %v, want %q after %v", buf[:n], err, took, text, after)
	}
	if err == nil && end != nil {
		_, err = c.Read(buf)
	}
	w.want(err, end)
}

func TestPipeIsAConn(t *testing.T) {
	nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
		a, b = Pipe()
		return a, b, func() { a.Close(); b.Close() }, nil
	})
}

func TestEachDirectionHasItsDelayAndItsEnd(t *testing.T) {
	inWorld(t, func(w *world) {
		if got := w.cb.RemoteAddr().(*net.TCPAddr).AddrPort().Addr(); got != addrA {
			w.t.Errorf("remote address %v", got)
		}
		w.Delay(addrA, addrB, time.Second)
		w.write(w.ca, "ping")
		w.want(w.ca.CloseWrite(), nil)
		w.read(w.cb, "ping", io.EOF, time.Second+latency)
		w.write(w.cb, "pong")
		w.want(w.cb.Close(), nil)
		w.read(w.ca, "pong", io.EOF, latency)
		w.want(w.ca.Close(), nil)
		if len(w.conns) != 0 {
			w.t.Errorf("the network keeps %d closed connections", len(w.conns))
		}
	})
}

func TestWriteWaitsForTheReader(t *testing.T) {
	inWorld(t, func(w *world) {
		data := bytes.Repeat([]byte("0123456"), bufferMax)
		w.ca.SetWriteDeadline(time.Now().Add(time.Second))
		n, err := w.ca.Write(data)
		w.want(err, os.ErrDeadlineExceeded)
		if n != bufferMax {
			w.t.Errorf("wrote %d bytes that were not read", n)
		}
		w.ca.SetWriteDeadline(time.Time{})
		go func() { w.ca.Write(data[n:]); w.ca.Close() }()
		if got, err := io.ReadAll(w.cb); err != nil || !bytes.Equal(got, data) {
			w.t.Errorf("read %d of %d bytes: %v", len(got), len(data), err)
		}
	})
}

func TestCloseResetsWithUnreadDataOrWithoutLinger(t *testing.T) {
	for _, prepare := range []func(*world){
		func(w *world) { w.cb.SetLinger(0) },
		func(w *world) { w.write(w.ca, "unread"); time.Sleep(time.Second) },
	} {
		inWorld(t, func(w *world) {
			prepare(w)
			w.cb.Close()
			w.read(w.ca, "", syscall.ECONNRESET, latency)
		})
	}
}

func TestKilledHostResetsRefusesAndCanBeReplaced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(w.cb, "sent")
		w.b.Pause()
		w.write(w.cb, "never sent")
		w.b.Kill()
		w.read(w.ca, "sent", syscall.ECONNRESET, latency)
		_, err := w.dial()
		w.want(err, syscall.ECONNREFUSED)
		_, err = w.b.Dial(w.t.Context(), "10.0.0.1:1")
		w.want(err, net.ErrClosed)
		_, err = w.Host(addrB).Listen(w.t.Context(), "10.0.0.2:7000")
		w.want(err, nil)
		_, err = w.dial()
		w.want(err, nil)
	})
}

func TestPausedHostIsSilentButItsKernelAccepts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ca.SetUserTimeout(time.Second)
		w.b.Pause()
		time.AfterFunc(10*time.Second, w.b.Resume)
		w.write(w.ca, "ping")
		w.write(w.cb, "late")
		_, err := w.dial()
		w.want(err, nil)
		w.read(w.cb, "ping", nil, 10*time.Second-2*latency)
		w.read(w.ca, "late", nil, latency)
		_, err = w.listener.Accept()
		w.want(err, nil)
	})
}

func TestCutDropsSilentlyAndHeals(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Cut(addrA, addrB)
		w.write(w.ca, "kept")
		_, err := w.dial()
		w.want(err, context.DeadlineExceeded)
		time.AfterFunc(time.Second, w.Heal)
		w.read(w.cb, "kept", nil, time.Second+latency)
	})
}

func TestPeerLearnsOfAnEndDuringACutOnlyWhenItWrites(t *testing.T) {
	for _, end := range []func(*world){
		func(w *world) { w.a.Kill() },
		func(w *world) { w.read(w.ca, "", syscall.ETIMEDOUT, 3*time.Second) },
	} {
		inWorld(t, func(w *world) {
			w.ca.SetUserTimeout(3 * time.Second)
			w.Cut(addrA, addrB)
			w.write(w.ca, "lost")
			end(w)
			w.Heal()
			w.read(w.cb, "", os.ErrDeadlineExceeded, time.Minute)
			w.write(w.cb, "ping")
			w.read(w.cb, "", syscall.ECONNRESET, 2*latency)
		})
	}
}

func TestListenRejectsUsedAndForeignAddresses(t *testing.T) {
	inWorld(t, func(w *world) {
		_, err := w.b.Listen(w.t.Context(), "10.0.0.2:7000")
		w.want(err, syscall.EADDRINUSE)
		_, err = w.b.Listen(w.t.Context(), "10.0.0.1:7001")
		w.want(err, syscall.EADDRNOTAVAIL)
	})
}
