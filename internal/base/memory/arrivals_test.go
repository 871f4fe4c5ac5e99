package memory

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// begin starts to receive a message in the background. The channel returns it when there is memory.
func begin(ctx context.Context, a *Arrivals, size int, stop func()) <-chan *Arrival {
	out := make(chan *Arrival, 1)
	go func() {
		if m, err := a.Begin(ctx, Sender{}, size, stop); err == nil {
			out <- m
		}
		close(out)
	}()
	synctest.Wait()
	return out
}

func TestLargeMessagesWaitForMemoryAndSmallOnesDoNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(40 * mib)
		a := NewArrivals(b)
		first := <-begin(t.Context(), a, 10*mib, nil)
		second := begin(t.Context(), a, 3*mib, nil)
		if len(second) > 0 {
			t.Error("the second large message did not wait")
		}
		small := begin(t.Context(), a, mediumArrival, nil)
		if len(small) != 1 {
			t.Error("a small message has to wait")
		}
		first.End()
		first.End()
		(<-second).End()
		(<-small).End()
		if b.Used() != 0 || a.used != 0 {
			t.Errorf("after the end %d bytes are in use", b.Used())
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		third := <-begin(t.Context(), a, 20*mib, nil) // more than the limit, but alone
		if _, err := a.Begin(ctx, Sender{}, mib, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("a message whose client is gone: %v", err)
		}
		third.End()
	})
}

func TestAStoppedSenderIsDisconnectedWhenOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewArrivals(New(40 * mib))
		stopped := 0
		stop := func() { stopped++ }
		decoding := <-begin(t.Context(), a, mib/4, stop)
		decoding.Complete()
		<-begin(t.Context(), a, 9*mib, stop)
		time.Sleep(time.Hour)
		if stopped > 0 {
			t.Error("a sender was disconnected although no other waits")
		}
		began := time.Now()
		next := <-begin(t.Context(), a, 9*mib, stop)
		if next == nil || stopped != 1 || time.Since(began) > arrivalTime {
			t.Errorf("%d senders were disconnected after %v, want one", stopped, time.Since(began))
		}
		next.End()
		decoding.End()
		if a.used != 0 {
			t.Errorf("after the end %d bytes are in use", a.used)
		}
	})
}

func TestOneSenderCanUseHalfOfTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewArrivals(New(40 * mib))
		ctx, cancel := context.WithCancel(t.Context())
		var open []*Arrival
		for range 4 {
			m, _ := a.Begin(ctx, Sender{Host: "first"}, mib, nil)
			open = append(open, m)
		}
		more := make(chan error)
		go func() {
			_, err := a.Begin(ctx, Sender{Host: "first"}, 2*mib, nil)
			more <- err
		}()
		synctest.Wait()
		if _, err := a.Begin(t.Context(), Sender{Host: "second"}, 5*mib, nil); err != nil {
			t.Error(err)
		}
		cancel()
		if err := <-more; !errors.Is(err, context.Canceled) {
			t.Errorf("the first sender used more than half: %v", err)
		}
		for _, m := range open {
			m.End()
		}
		if len(a.by) != 1 {
			t.Errorf("%d senders are remembered, want the one that uses memory", len(a.by))
		}
	})
}

// Several links receive a large message at the same time, part by part. The limit is smaller than one message.
func TestMessagesDoNotWaitForEachOthersParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const links, parts, part = 4, 65, 64 << 10
		a := NewArrivals(New(12 * mib))
		done := make(chan struct{})
		for link := range uint64(links) {
			go func() {
				defer func() { done <- struct{}{} }()
				for range parts {
					m, _ := a.Begin(t.Context(), Sender{Host: "a", Link: link + 1}, part, func() { t.Error("a link broke") })
					defer m.End()
					<-time.After(time.Millisecond)
				}
			}()
		}
		for range links {
			<-done
		}
	})
}
