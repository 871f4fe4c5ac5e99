package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/internal/base/batch"
)

// While the sidecar is away, a message with NoWait waits in the outbox, without an expiry. Its sender does not spend
// its timeout on that wait, so Flush and Close owe the message this time.

// awayBatchBytes is the size of the batches for a sidecar that has not named its limit yet. If it is too small, the
// queue holds few messages, because each packet counts packetBytes. If it is too large, they are sent one by one.
const awayBatchBytes = 16 << 10

// keepsForNextSidecar reports whether a message with NoWait is queued without a session.
func (c *Client) keepsForNextSidecar(ctx context.Context, size int) bool {
	if c.takesCalls() {
		return false
	}
	hasEnded := ctx.Err() != nil || c.closing.Err() != nil
	if hasEnded || c.isEmbedded.Load() {
		return false
	}
	// Only the next sidecar knows whether it accepts a larger message.
	return checkSize(size, c.Node().MessageMax) == nil
}

// oweLocked notes until when the sender of a message would have waited for the next sidecar.
func (b *outbox) oweLocked(until time.Time) {
	if b.session == nil && until.After(b.owedUntil) {
		b.owedUntil = until
	}
}

// drainRefused waits for the messages that a stopping sidecar has refused and for those behind them, until their
// timeouts have passed. The refusal can come after a drain has begun.
func (c *Client) drainRefused() {
	isRefused := func(p *packet) bool { return refusedBy(p.refusal) != nil }
	var until time.Time
	c.outbox.mu.Lock()
	for _, l := range c.outbox.lanes {
		packets := slices.Concat(l.open, l.queue)
		if !slices.ContainsFunc(packets, isRefused) {
			continue
		}
		for _, p := range packets {
			if p.owedUntil.After(until) {
				until = p.owedUntil
			}
		}
	}
	c.outbox.mu.Unlock()
	ctx, cancel := context.WithDeadline(c.closed, until)
	defer cancel()
	_ = c.drain(ctx, &callOptions{timeout: callTimeoutMax}) // Close counts what is left
}

// awaitOwed waits for the next sidecar as long as the senders of the queued messages would have. It reports whether
// one has come in that time.
func (c *Client) awaitOwed(ctx context.Context) bool {
	c.outbox.mu.Lock()
	until := c.outbox.owedUntil
	c.outbox.mu.Unlock()
	if until.IsZero() {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	_, err := c.connected(ctx)
	return err == nil
}

// awayError returns the error of a wait for queued messages that has ended without a sidecar.
func (c *Client) awayError(why error, consequence string) error {
	if errors.Is(why, ErrClosed) {
		return why
	}
	err := newError("NO_SIDECAR", "no connection to "+c.sidecar()+", "+consequence)
	err.cause = why
	return err
}

// takeNextLocked removes the next packet from the queue of a lane. If that is a batch which the present sidecar would
// refuse for its size, it takes only the first message.
func (b *outbox) takeNextLocked(l *lane) *packet {
	p := l.queue[0]
	isPlainBatch := p.count > 1 && p.pairs == nil
	if !isPlainBatch || len(p.packed) <= int(b.session.welcome.GetBatchBytes()) {
		l.queue[0], l.queue = nil, l.queue[1:]
		return p
	}
	data, rest, _ := batch.Cut(p.packed)
	p.setData(nil, 0) // the clone needs no payload, and request sets it again
	first := &packet{
		to: p.to, start: proto.CloneOf(p.start), posted: true, timeout: p.timeout, owedUntil: p.owedUntil,
		count: 1, size: len(data), lane: l, number: p.number, ended: make(chan struct{}),
	}
	first.setData(data, 0)
	b.countPostedLocked(first, packetBytes)
	p.packed = rest
	p.room = 0
	p.size -= first.size
	p.count--
	p.number++
	return first
}

// hasPostedForAll reports whether an abcast with NoWait and AllApplications waits.
func (b *outbox) hasPostedForAll() bool {
	return slices.ContainsFunc(b.posted(), func(p *packet) bool { return p.to.forAll })
}
