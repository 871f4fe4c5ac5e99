package client_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestMessagesSentWithNoWaitArriveInOrder(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	receiver, publisher := s.dial(), s.dial()
	const messages = 5000 // many times the window
	got := make(chan int, messages)
	go func() { // ends when the client is closed
		for e := range receiver.Subscribe(t.Context(), "t") {
			if n, err := strconv.Atoi(e.Payload.String()); err == nil {
				got <- n
			}
		}
	}()
	awaitSubscriber(t, publisher)
	for i := range messages {
		if _, err := publisher.Publish(t.Context(), "t", client.Text(strconv.Itoa(i)), client.NoWait()); err != nil {
			t.Fatal(err)
		}
	}
	if err := publisher.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	for want := range messages {
		if n := <-got; n != want {
			t.Fatalf("received message %d, want %d", n, want)
		}
	}
}

// refusing returns a client whose sidecar responds to each abcast with what answer returns.
func refusing(t *testing.T, answer func(id uint32, conn *rawsession.Conn) *starlingv1.CallDone) *client.Client {
	t.Helper()
	return dialFake(t, func(_ int, f *starlingv1.ClientFrame, conn *rawsession.Conn) []*starlingv1.ServerFrame {
		if f.GetStart() == nil {
			return nil
		}
		done := answer(f.GetStart().GetId(), conn)
		if done == nil {
			return nil
		}
		return []*starlingv1.ServerFrame{{Frame: &starlingv1.ServerFrame_Done{Done: done}}}
	})
}

func TestFlushReturnsTheErrorOfARefusedMessageOnce(t *testing.T) {
	n := 0
	c := refusing(t, func(id uint32, _ *rawsession.Conn) *starlingv1.CallDone {
		if n++; n > 2 {
			return &starlingv1.CallDone{Id: id}
		}
		return &starlingv1.CallDone{Id: id, Result: &starlingv1.CallDone_Failure{Failure: &starlingv1.Failure{Reason: "OVERLOADED", Message: "no memory"}}}
	})
	send := func() error {
		_, err := c.Publish(t.Context(), "t", client.Text("x"), client.NoWait())
		return err
	}
	if err := send(); err != nil {
		t.Fatal(err)
	}
	err := c.Flush(t.Context())
	if refused, ok := errors.AsType[*client.Error](err); !ok || refused.Code != "OVERLOADED" || !strings.Contains(err.Error(), "1 earlier") {
		t.Errorf("Flush returned %v, want the refusal", err)
	}
	if err := send(); err != nil { // is refused, too
		t.Fatal(err)
	}
	for err = send(); err == nil; err = send() { // until the client knows
	}
	if !strings.Contains(err.Error(), "nothing was sent") {
		t.Errorf("the call after a refusal returned %v", err)
	}
	if err := errors.Join(send(), c.Flush(t.Context())); err != nil {
		t.Errorf("the error was returned twice: %v", err)
	}
}

func TestAMessageWaitsForSpaceInTheWindowUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := refusing(t, func(uint32, *rawsession.Conn) *starlingv1.CallDone { return nil })
		var err error
		for sent := 0; err == nil; sent++ {
			if sent > 1000 {
				t.Fatal("the window has no limit")
			}
			_, err = c.Publish(t.Context(), "t", client.Text("x"), client.NoWait(), client.Timeout(20*time.Millisecond)) // always expires in the end
		}
		if refused, ok := errors.AsType[*client.Error](err); !ok || refused.Code != "CASTS_TOO_FAST" || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestFlushReportsMessagesThatWereLostWithTheConnection(t *testing.T) {
	c := refusing(t, func(_ uint32, conn *rawsession.Conn) *starlingv1.CallDone {
		_ = conn.Close()
		return nil
	})
	if err := c.Cast(t.Context(), "a", "m", client.Text("x"), client.NoWait()); err != nil {
		t.Fatal(err)
	}
	if err := c.Flush(t.Context()); !errors.Is(err, client.ErrConnectionLost) {
		t.Errorf("Flush returned %v", err)
	}
}
