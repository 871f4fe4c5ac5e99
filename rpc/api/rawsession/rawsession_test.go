package rawsession

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const messageMax = 1 << 20

// pair returns the two ends of an upgraded connection.
func pair(t *testing.T) (app, sidecar *Conn) {
	t.Helper()
	accepted := make(chan *Conn, 1)
	conn := dial(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !Requested(r) {
			t.Errorf("unexpected request: %v %v", r.URL, r.Header)
		}
		c, err := Accept(w, messageMax)
		if err != nil {
			t.Error(err)
		}
		accepted <- c
	}))
	app, err := Upgrade(t.Context(), conn, messageMax)
	if err != nil {
		t.Fatal(err)
	}
	sidecar = <-accepted
	t.Cleanup(func() { _, _ = app.Close(), sidecar.Close() })
	return app, sidecar
}

// dial starts an HTTP server on a unix socket and connects to it.
func dial(t *testing.T, h http.Handler) net.Conn {
	t.Helper()
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "unix", filepath.Join(socketdir.New(t), "s"))
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}
	go func() { _ = srv.Serve(l) }() // until srv.Close
	t.Cleanup(func() { _ = srv.Close() })
	var d net.Dialer
	conn, err := d.DialContext(t.Context(), "unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestMessagesArriveUnchangedInBothDirections(t *testing.T) {
	app, sidecar := pair(t)
	for _, d := range []struct{ from, to *Conn }{{app, sidecar}, {sidecar, app}} {
		sizes := []int{0, 1, 100, bufferMin - 10, bufferMin, bufferMax + 1, 3, messageMax - 100, 5}
		go func() {
			for i, size := range sizes {
				if err := d.from.Send(wrapperspb.Bytes(bytes.Repeat([]byte{byte(i)}, size))); err != nil {
					t.Error(err)
				}
			}
		}()
		for i, size := range sizes {
			var got wrapperspb.BytesValue
			if err := d.to.Recv(&got); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got.GetValue(), bytes.Repeat([]byte{byte(i)}, size)) {
				t.Errorf("message %d has %d bytes, want %d bytes of %d", i, len(got.GetValue()), size, i)
			}
		}
	}
}

func TestConcurrentSendersDoNotMixOrLoseMessages(t *testing.T) {
	app, sidecar := pair(t)
	const senders, each = 8, 200
	var wg sync.WaitGroup
	for s := range senders {
		wg.Go(func() {
			for i := range each {
				if err := app.Send(wrapperspb.UInt32(uint32(s*each + i))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	next := [senders]uint32{}
	for range senders * each {
		var got wrapperspb.UInt32Value
		if err := sidecar.Recv(&got); err != nil {
			t.Fatal(err)
		}
		s := got.GetValue() / each
		if got.GetValue()%each != next[s] {
			t.Fatalf("sender %d: received message %d, want %d", s, got.GetValue()%each, next[s])
		}
		next[s]++
	}
	wg.Wait()
}

// writes counts the writes to a connection and discards the data.
type writes struct {
	net.Conn
	n atomic.Int32
}

func (w *writes) Write(p []byte) (int, error) {
	w.n.Add(1)
	return len(p), nil
}

func TestOneWriteHasTheMessagesOfGoroutinesThatAreReady(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that all are ready before the first one runs
	const senders = 100
	w := &writes{}
	c := New(w, messageMax)
	var wg sync.WaitGroup
	for range senders {
		wg.Go(func() {
			if err := errors.Join(c.Queue(wrapperspb.Bool(true)), c.Flush(true)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := w.n.Load(); n > senders/2 {
		t.Errorf("%d messages needed %d writes", senders, n)
	}
}

func TestAReceivedMessageDoesNotChange(t *testing.T) {
	app, sidecar := pair(t)
	var got [2]wrapperspb.BytesValue
	for i := range got {
		if err := app.Send(wrapperspb.Bytes(bytes.Repeat([]byte{byte(i)}, 100))); err != nil {
			t.Fatal(err)
		}
		if err := sidecar.Recv(&got[i]); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got[0].GetValue(), make([]byte, 100)) {
		t.Error("the second message changed the first")
	}
}

func TestAMessageThatCannotBeEncodedAffectsNoOther(t *testing.T) {
	app, sidecar := pair(t)
	if err := app.Send(wrapperspb.String("\xff")); !errors.Is(err, ErrBadMessage) {
		t.Errorf("got %v, want ErrBadMessage", err)
	}
	if err := app.Send(wrapperspb.String("valid")); err != nil {
		t.Fatal(err)
	}
	var got wrapperspb.StringValue
	if err := sidecar.Recv(&got); err != nil || got.GetValue() != "valid" {
		t.Errorf("received %q, %v", got.GetValue(), err)
	}
}

func TestInvalidMessagesAreReported(t *testing.T) {
	for name, sent := range map[string][]byte{
		"too large":    binary.BigEndian.AppendUint32(nil, messageMax+1),
		"not protobuf": []byte("\x00\x00\x00\x01\xff"),
	} {
		app, sidecar := pair(t)
		_, _ = app.Write(sent)
		if err := sidecar.Recv(&wrapperspb.BytesValue{}); !errors.Is(err, ErrBadMessage) {
			t.Errorf("%s: got %v, want ErrBadMessage", name, err)
		}
	}
}

func TestTheBufferGrowsWithTheReceivedBytes(t *testing.T) {
	app, sidecar := pair(t)
	_, _ = app.Write(append(binary.BigEndian.AppendUint32(nil, messageMax), "12 bytes.."...))
	_ = app.Close()
	if err := sidecar.Recv(&wrapperspb.BytesValue{}); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want io.ErrUnexpectedEOF", err)
	}
	if len(sidecar.buf) > bufferMin {
		t.Errorf("the buffer has %d bytes although only a few arrived", len(sidecar.buf))
	}
}

func TestBuffersOfLargeMessagesAreReleased(t *testing.T) {
	app, sidecar := pair(t)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_ = app.Send(wrapperspb.Bytes(make([]byte, messageMax/2)))
		_ = app.Send(wrapperspb.Bytes(nil))
	}()
	for range 2 {
		if err := sidecar.Recv(&wrapperspb.BytesValue{}); err != nil {
			t.Fatal(err)
		}
	}
	<-sent
	if len(sidecar.buf) > bufferMax {
		t.Errorf("the receiver keeps %d bytes", len(sidecar.buf))
	}
	if kept := cap(app.out.own) + cap(app.batch.own); kept > 4*ownMax {
		t.Errorf("the sender keeps %d bytes", kept)
	}
}

func TestAConnectionThatEndsWithinAMessageIsAnError(t *testing.T) {
	for part, want := range map[string]error{
		"": io.EOF, "\x00\x00": io.ErrUnexpectedEOF, "\x00\x00\x00\x05": io.ErrUnexpectedEOF, "\x00\x00\x00\x05ab": io.ErrUnexpectedEOF,
	} {
		app, sidecar := pair(t)
		_, _ = app.Write([]byte(part))
		_ = app.Close()
		if err := sidecar.Recv(&wrapperspb.BytesValue{}); !errors.Is(err, want) {
			t.Errorf("after %q: got %v, want %v", part, err, want)
		}
	}
}

func TestSendFailsIfTheOtherSideDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		c := New(here, messageMax)
		defer c.Close()
		c.SendTimeout = time.Second
		if err := c.Send(wrapperspb.Bool(true)); err == nil {
			t.Error("Send returned no error")
		}
		if err := c.Recv(&wrapperspb.BoolValue{}); err == nil { // a later message would be taken for the rest of this one
			t.Error("the connection is still open")
		}
	})
}

// busy is a connection with another goroutine that sends all the time.
type busy struct {
	net.Conn
	other    func()
	writes   int
	returned chan struct{} // closed when Send has returned
}

func (b *busy) Write(p []byte) (int, error) {
	if b.writes++; b.writes == 2*batchesMax {
		<-b.returned
		return len(p), nil
	}
	b.other()
	return len(p), nil
}

func TestSendReturnsWhileOthersSendAllTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &busy{returned: make(chan struct{})}
		c := New(b, messageMax)
		b.other = func() {
			if err := c.Queue(wrapperspb.Bool(true)); err != nil {
				t.Error(err)
			}
		}
		if err := c.Send(wrapperspb.Bool(true)); err != nil {
			t.Error(err)
		}
		close(b.returned)
		synctest.Wait()
		if b.writes != 2*batchesMax {
			t.Errorf("%d writes, want %d", b.writes, 2*batchesMax)
		}
	})
}

func TestTheErrorOfAnotherServerNamesItsStatus(t *testing.T) {
	conn := dial(t, http.NotFoundHandler())
	if _, err := Upgrade(t.Context(), conn, messageMax); err == nil || !strings.Contains(err.Error(), "404") || !strings.Contains(err.Error(), "version") {
		t.Errorf("got %v", err)
	}
}

func TestUpgradeEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	conn := dial(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	if _, err := Upgrade(ctx, conn, messageMax); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestTheLastMessageOfAClosedSideArrivesAfterAFailedWrite(t *testing.T) {
	app, sidecar := pair(t)
	if err := errors.Join(sidecar.Send(wrapperspb.String("goodbye")), sidecar.Close()); err != nil {
		t.Fatal(err)
	}

	if err := app.Send(wrapperspb.String("too late")); err == nil {
		t.Fatal("a write to a closed connection has succeeded")
	}

	last := &wrapperspb.StringValue{}
	if err := app.Recv(last); err != nil || last.GetValue() != "goodbye" {
		t.Errorf("want the last message, got %v, %v", last, err)
	}
	if err := app.Recv(last); err == nil {
		t.Error("want the end of the connection after the last message")
	}
}
