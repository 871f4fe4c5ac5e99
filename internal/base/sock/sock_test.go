package sock_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

// pair returns the two ends of a connection. Only the first one uses this package.
func pair(t *testing.T, network string) (wrapped, plain net.Conn) {
	t.Helper()
	addr := "127.0.0.1:0"
	if network == "unix" {
		addr = filepath.Join(socketdir.New(t), "s")
	}
	var lc net.ListenConfig
	ln, err := lc.Listen(t.Context(), network, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var d net.Dialer
	a, err := d.DialContext(t.Context(), network, ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return sock.New(a), b
}

func both(t *testing.T, test func(t *testing.T, wrapped, plain net.Conn)) {
	for _, network := range []string{"tcp", "unix"} {
		t.Run(network, func(t *testing.T) {
			a, b := pair(t, network)
			test(t, a, b)
		})
	}
}

func TestALargeWriteArrivesCompletely(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		sent := bytes.Repeat([]byte("0123456789abcdef"), 1<<19) // 8 MiB: more than the kernel holds
		done := make(chan error, 1)
		go func() {
			n, err := wrapped.Write(sent)
			if err == nil && n != len(sent) {
				err = io.ErrShortWrite
			}
			done <- errors.Join(err, wrapped.(interface{ Close() error }).Close())
		}()
		got, err := io.ReadAll(plain)
		if err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d of %d bytes arrived, err %v", len(got), len(sent), err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// After many writes, the process does not wake up for room to write any more. It must still do so for a write that is blocked.
func TestABlockedWriteOfABusySocketContinues(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		small, large, received := make([]byte, 10), make([]byte, 4<<20), make([]byte, 4<<20)
		for range 3 {
			for range 40 {
				if _, err := wrapped.Write(small); err != nil {
					t.Fatal(err)
				}
				if _, err := io.ReadFull(plain, small); err != nil {
					t.Fatal(err)
				}
			}
			written := make(chan error, 1)
			_ = wrapped.SetWriteDeadline(time.Now().Add(time.Minute))
			go func() { _, err := wrapped.Write(large); written <- err }()
			if _, err := io.ReadFull(plain, received); err != nil {
				t.Fatal(err)
			}
			if err := <-written; err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestAReadReturnsTheAvailableBytes(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		got := make(chan string, 1)
		go func() {
			p := make([]byte, 100)
			n, _ := wrapped.Read(p)
			got <- string(p[:n])
		}()
		if _, err := plain.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		if s := <-got; s != "hello" {
			t.Fatalf("read %q", s)
		}
	})
}

func TestAReadReturnsEOFWhenTheOtherSideHasClosed(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		_ = plain.Close()
		if n, err := wrapped.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
			t.Fatalf("read %d, %v; want the end", n, err)
		}
	})
}

func TestAReadEndsAtItsDeadlineAndWhenTheConnectionIsClosed(t *testing.T) {
	both(t, func(t *testing.T, wrapped, _ net.Conn) {
		_ = wrapped.SetReadDeadline(time.Now().Add(time.Millisecond)) // it always expires
		if _, err := wrapped.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read: %v; want its deadline", err)
		}
		_ = wrapped.SetReadDeadline(time.Time{})
		ended := make(chan error, 1)
		go func() { _, err := wrapped.Read(make([]byte, 1)); ended <- err }()
		_ = wrapped.Close()
		if err := <-ended; !errors.Is(err, net.ErrClosed) {
			t.Fatalf("read: %v; want that it is closed", err)
		}
	})
}

func TestOnlyABlockedWriteEndsAtItsDeadline(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		big := make([]byte, 16<<20)
		n := 0
		for wait := 20 * time.Millisecond; n == 0; wait *= 2 { // a slow machine may need longer for the first byte
			var err error
			_ = wrapped.SetWriteDeadline(time.Now().Add(wait))
			if n, err = wrapped.Write(big); !errors.Is(err, os.ErrDeadlineExceeded) || n == len(big) {
				t.Fatalf("wrote %d, %v; want a part and its deadline", n, err)
			}
		}
		go func() { _, _ = io.Copy(io.Discard, plain) }()
		_ = wrapped.SetWriteDeadline(time.Now().Add(time.Minute))
		if n, err := wrapped.Write(big); err != nil || n != len(big) { // the deadline before is forgotten
			t.Fatalf("wrote %d, %v after the other side read again", n, err)
		}
	})
}

func TestAWriteToAClosedConnectionIsAnError(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		_ = plain.Close()
		var err error
		for range 1000 { // with TCP, writes fail only after the reset has arrived
			if _, err = wrapped.Write([]byte("x")); err != nil {
				break
			}
		}
		if err == nil {
			t.Fatal("1000 writes to nobody, and no error")
		}
	})
}

func TestOtherConnectionsAreReturnedUnchanged(t *testing.T) {
	a, _ := net.Pipe()
	if got := sock.New(a); got != a {
		t.Fatalf("a pipe became a %T", got)
	}
}

// Reads and writes must allocate no memory.
func TestTransfersAllocateNothing(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		p := make([]byte, 64)
		if n := testing.AllocsPerRun(100, func() {
			_, _ = wrapped.Write(p)
			_, _ = io.ReadFull(plain, p)
			_, _ = plain.Write(p)
			_, _ = io.ReadFull(wrapped, p)
		}); n > 0 {
			t.Errorf("%v allocations for a round trip; want none", n)
		}
	})
}

func TestPartsArriveCompletelyAndInOrder(t *testing.T) {
	both(t, func(t *testing.T, wrapped, plain net.Conn) {
		sent := bytes.Repeat([]byte("0123456789abcdefg"), 1<<19) // more than the kernel holds
		done := make(chan error, 1)
		go func() {
			var err error
			var n int
			for rest := sent; len(rest) > 0 && err == nil; rest = rest[n:] {
				n, err = sock.WriteParts(wrapped, slices.Collect(slices.Chunk(rest, 50_000)))
			}
			done <- errors.Join(err, wrapped.Close())
		}()
		got, err := io.ReadAll(plain)
		if err := errors.Join(err, <-done); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d of %d bytes arrived, err %v", len(got), len(sent), err)
		}
		if n, err := sock.WriteParts(wrapped, [][]byte{{1}, {2}}); n != 0 || !errors.Is(err, net.ErrClosed) {
			t.Errorf("a closed connection took %d bytes, err %v", n, err)
		}
	})
}
