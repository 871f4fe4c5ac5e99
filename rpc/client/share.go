package client

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/batch"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A goroutine that waits for its message sends it at once. Others that send to the same address before the sidecar has accepted that message
// share the next batch, and its result.

// sharing has the messages whose senders wait.
type sharing struct {
	mu      sync.Mutex
	waiting map[address][]*waiter // oldest first; an address is present while something is being sent to it
}

// waiter is a message that waits for the next batch, or is in one.
type waiter struct {
	data    []byte
	start   *starlingv1.StartCall
	until   time.Time
	patient bool
	shared  *sharedBatch // nil until it is packed; sharing.mu guards it

	ended chan struct{} // closed when done and err are set
	done  *starlingv1.CallDone
	err   error
}

// sharedBatch is canceled when none of its senders waits any more.
type sharedBatch struct {
	senders int
	cancel  context.CancelFunc
}

// sendMessage sends a message and waits until the sidecar has accepted it, or has its confirmations.
func (c *Client) sendMessage(ctx context.Context, o *callOptions, m *message, start *starlingv1.StartCall) (*starlingv1.CallDone, error) {
	c.mu.Lock()
	s := c.session
	c.mu.Unlock()
	var to address
	if s == nil || ctx.Err() != nil || !o.address(m, &to) || !s.canPack(&to, m.payload.Data) {
		return c.send(ctx, o, start)
	}
	h := &c.sharing
	h.mu.Lock()
	if others, busy := h.waiting[to]; busy {
		w := &waiter{data: m.payload.Data, start: start, until: time.Now().Add(o.timeout), patient: o.patient, ended: make(chan struct{})}
		h.waiting[to] = append(others, w)
		h.mu.Unlock()
		return c.awaitBatch(ctx, o, &to, w)
	}
	h.waiting[to] = nil
	h.mu.Unlock()
	done, err := c.send(ctx, o, start)
	if h.hasMore(&to) {
		go c.sendShared(to, s.batchBytes()) //nolint:gosec // it sends for other callers, and ends with the last one
	}
	return done, err
}

// hasMore reports whether messages wait for an address. If not, the next one is sent at once.
func (h *sharing) hasMore(to *address) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.waiting[*to]) == 0 {
		delete(h.waiting, *to)
		return false
	}
	return true
}

// sendShared sends batches until no message waits for the address.
func (c *Client) sendShared(to address, most int) {
	for more := true; more; more = c.sharing.hasMore(&to) {
		ctx, cancel := context.WithCancel(context.Background())
		if members, packed := c.sharing.take(&to, most, cancel); len(members) > 0 {
			o, start := &callOptions{timeout: time.Millisecond}, members[0].start
			for now, i := time.Now(), 0; i < len(members); i++ {
				if o.timeout = max(o.timeout, members[i].until.Sub(now)); members[i].patient {
					o.timeout, o.patient = max(o.timeout, callTimeout), true
				}
			}
			setPayloads(start, to.contentType, packed, len(members))
			done, err := c.send(ctx, o, start)
			for _, w := range members {
				w.done, w.err = done, err
				close(w.ended)
			}
			runtime.Gosched() // they may have further messages
		}
		cancel()
	}
}

// take removes the oldest messages that fit into most bytes, and packs them.
func (h *sharing) take(to *address, most int, cancel context.CancelFunc) (members []*waiter, packed []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, n, size := h.waiting[*to], 0, 0
	for ; n < min(len(all), batchMessages) && (n == 0 || size+batch.Size(len(all[n].data)) <= most); n++ {
		size += batch.Size(len(all[n].data))
	}
	shared := &sharedBatch{senders: n, cancel: cancel}
	packed = make([]byte, 0, size)
	for _, w := range all[:n] {
		packed, w.shared = batch.Append(packed, w.data), shared
	}
	h.waiting[*to] = all[n:]
	return all[:n], packed
}

// withdraw removes a message that is not in a batch yet, and reports whether it has done that.
func (h *sharing) withdraw(to *address, w *waiter) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.shared == nil {
		h.waiting[*to] = slices.DeleteFunc(h.waiting[*to], func(other *waiter) bool { return other == w })
	}
	return w.shared == nil
}

// awaitBatch waits for the result of a message. Without a timeout of the caller, it waits as long as other messages make progress.
func (c *Client) awaitBatch(ctx context.Context, o *callOptions, to *address, w *waiter) (*starlingv1.CallDone, error) {
	h, timeout := &c.sharing, time.NewTimer(o.timeout)
	defer timeout.Stop()
	var gaveUp error
	for before, overdue := c.senders.sent.Load(), false; gaveUp == nil; {
		select {
		case <-w.ended:
			return w.done, w.err
		case <-ctx.Done():
			if h.withdraw(to, w) {
				return nil, notSent(ctx, "CASTS_TOO_FAST", tooSlow)
			}
			gaveUp = context.Cause(ctx)
		case <-timeout.C:
			switch now := c.senders.sent.Load(); {
			case o.patient && now != before:
				before, overdue = now, false
				timeout.Reset(o.timeout)
			case h.withdraw(to, w):
				return nil, newError("CASTS_TOO_FAST", tooSlow+", nothing was sent")
			case overdue:
				gaveUp = errNoResponse
			default:
				overdue = true
				timeout.Reset(grace)
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.shared.senders--; w.shared.senders == 0 {
		w.shared.cancel()
	}
	return nil, gaveUp
}
