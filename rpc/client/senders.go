package client

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// sendersMax is the number of goroutines that wait for the sidecar to accept a message or a write. If it is too large, they exceed the
	// sidecar's limit of open calls.
	sendersMax = 128
	// largeBytes limits their payloads of more than largeFrom bytes; a single one can be larger. If it is too large, the sidecar stops reading
	// the session while they wait, and so gets no replies and no credit.
	largeBytes, largeFrom = 2560 << 10, 4 << 10
	// busyMin and busyMax limit the pause before a message is sent again to a busy sidecar.
	busyMin, busyMax = 4 * time.Millisecond, 200 * time.Millisecond

	tooSlow = "the sidecar did not accept the earlier messages in time"
)

// senders slows down goroutines that send faster than the sidecar accepts.
type senders struct {
	slots chan struct{}       // has a value for each message that is being sent
	large *semaphore.Weighted // largeBytes
	sent  atomic.Uint64
}

// enter waits for a slot. Without a timeout of the caller, it waits as long as other messages make progress.
func (s *senders) enter(ctx context.Context, o *callOptions) error {
	select {
	case s.slots <- struct{}{}:
		return nil
	default:
	}
	began, timeout := time.Now(), time.NewTicker(o.timeout)
	defer timeout.Stop()
	for before := s.sent.Load(); ; {
		select {
		case s.slots <- struct{}{}:
			if !o.patient {
				o.timeout = max(o.timeout-time.Since(began), time.Millisecond)
			}
			return nil
		case <-ctx.Done():
			return notSent(ctx, "CASTS_TOO_FAST", tooSlow)
		case <-timeout.C:
			now := s.sent.Load()
			if !o.patient || now == before {
				return newError("CASTS_TOO_FAST", tooSlow+", nothing was sent")
			}
			before = now
		}
	}
}

// busy reports whether the sidecar has not started a call, and will accept it later.
func busy(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && (refused.Code == "TOO_MANY_CALLS" || refused.Code == "CASTS_TOO_FAST" || refused.Code == "WRITES_TOO_FAST")
}

// send is like call, for a message or a write. While the sidecar is busy, it repeats the call until the timeout.
func (c *Client) send(ctx context.Context, o *callOptions, start *starlingv1.StartCall) (*starlingv1.CallDone, error) {
	if start.GetAbcast().GetConfirm() == "" { // a confirmation can depend on further messages
		if size := len(cmp.Or(start.GetCast().GetPayload(), start.GetAbcast().GetPayload()).GetData()); size > largeFrom {
			weight := int64(min(size, largeBytes*4/5)) // one message leaves room for other topics
			if err := c.awaitRoom(ctx, o, c.senders.large, weight); err != nil {
				return nil, err
			}
			defer c.senders.large.Release(weight)
		}
		if err := c.senders.enter(ctx, o); err != nil {
			return nil, err
		}
		defer func() { <-c.senders.slots }()
	}
	began, timeout, before := time.Now(), o.timeout, c.senders.sent.Load()
	for delay := busyMin; ; delay = min(2*delay, busyMax) {
		setTimeout(start, o.timeout)
		done, err := c.offer(ctx, o, start)
		if err == nil {
			c.senders.sent.Add(1)
		}
		if !busy(err) {
			return done, err
		}
		if now := c.senders.sent.Load(); o.patient && now != before {
			began, before = time.Now(), now
		}
		if time.Since(began)+delay >= timeout || !pause(ctx, delay) {
			return nil, err
		}
		o.timeout = max(timeout-time.Since(began), time.Millisecond)
	}
}

// offer is like call. The sidecar can delay a message, so one without a timeout of the caller waits as long as others make progress.
func (c *Client) offer(ctx context.Context, o *callOptions, start *starlingv1.StartCall) (done *starlingv1.CallDone, err error) {
	if !o.patient || start.GetCast() == nil && (start.GetAbcast() == nil || start.GetAbcast().GetConfirm() != "") {
		return c.call(ctx, o, start)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience, before := o.timeout+grace, c.senders.sent.Load()
	watch := time.AfterFunc(patience, func() {
		for now := c.senders.sent.Load(); now != before && pause(ctx, patience); now = c.senders.sent.Load() {
			before = now
		}
		cancel(errNoResponse)
	})
	defer watch.Stop()
	err = c.exchange(ctx, o.timeout, start, func(f *starlingv1.ServerFrame) bool {
		done = f.GetDone()
		return done == nil
	})
	return done, err
}

// setTimeout replaces the timeout of a request that has one, after a part of it has passed.
func setTimeout(start *starlingv1.StartCall, left time.Duration) {
	switch r := start.GetWhat().(type) {
	case *starlingv1.StartCall_Call:
		r.Call.Timeout = left.String()
	case *starlingv1.StartCall_Multicall:
		r.Multicall.Timeout = left.String()
	case *starlingv1.StartCall_MulticallStream:
		r.MulticallStream.Timeout = left.String()
	case *starlingv1.StartCall_Abcast:
		r.Abcast.Timeout = left.String()
	case *starlingv1.StartCall_AwaitPeers:
		r.AwaitPeers.Timeout = left.String()
	}
}
