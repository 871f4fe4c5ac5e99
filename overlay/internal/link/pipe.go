package link

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// pipe is one connection of a link, with its queue, its writer and its reader.
type pipe struct {
	link *Link
	conn Conn          // nil until the connection is open
	wake chan struct{} // has an element if there is something to write

	mu     sync.Mutex // guards the rest
	q      queue
	hungUp bool // write the queued frames, then close
	hurry  bool // the next write has at most firstWrite bytes
}

// poke wakes the writer.
func (p *pipe) poke() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *pipe) hangup() {
	p.mu.Lock()
	p.hungUp = true
	p.mu.Unlock()
	p.poke()
}

// write is the goroutine that writes to the connection.
func (p *pipe) write() {
	var own []byte // for short writes
	busy := activity{link: p.link}
	defer context.AfterFunc(p.link.ctx, p.poke)() // a select for each write would cost more
	for {
		limit := maxWrite
		if p.link.out.now.Load() != nil { // a fault affects each record
			limit = Record
		}
		p.mu.Lock()
		if p.hurry {
			p.hurry, limit = false, min(limit, firstWrite)
		}
		buf, long := own[:0], p.q.size() > keepBuffer/2 // the headers of chunks need room, too
		if long {
			buf = blocks.Get()
		}
		buf = p.q.take(buf, limit)
		hungUp := p.hungUp
		hasMore := p.q.size() > 0
		p.mu.Unlock()
		switch {
		case len(buf) > 0:
			if !p.put(buf) {
				return
			}
			busy.note(hasMore)
			if long {
				blocks.Put(buf)
			} else {
				own = buf
			}
		case hungUp:
			_ = p.conn.SetWriteDeadline(time.Now().Add(p.link.limits.WriteStall))
			_ = p.conn.CloseWrite()
			return
		case p.link.ctx.Err() != nil:
			return
		default:
			<-p.wake
		}
	}
}

// put writes to the connection, unless a fault prevents it. It returns false if the link has ended.
func (p *pipe) put(buf []byte) bool {
	l, stall := p.link, p.link.limits.WriteStall
	err := l.out.pass(len(buf), l.over, stall)
	if err == nil {
		_ = p.conn.SetWriteDeadline(time.Now().Add(stall))
		_, err = p.conn.Write(buf)
	}
	if err == nil {
		return true
	}
	why := downWhy(err)
	if l.end(why) && why == protocol.DownStalled {
		l.log.Warn("link closed: a write did not finish before the timeout", "peer", l.Peer.Name, "addr", l.Addr)
	}
	return false
}

// read is the goroutine that reads frames. It delivers together what was received together, up to the next costly message.
func (p *pipe) read(in *Frames) {
	l := p.link
	var items []protocol.Input
	size, costly := 0, false
	var large parts
	defer large.release()
	in.held = func(bytes int) error { return large.grow(l, bytes) }
	in.awaits = (&activity{link: l, receiving: true}).note
	for {
		frame, err := in.Next()
		if err == nil {
			var msg protocol.Message
			if msg, err = wire.ParseAssembled(frame); err == nil {
				err = l.host.Check(msg)
			}
			if err == nil {
				items = append(items, protocol.Received{Link: l.ID, Msg: msg, Size: len(frame)})
				size, costly = size+len(frame), protocol.IsCostly(msg)
			} else if errors.Is(err, wire.ErrSkip) {
				l.host.Unread(wire.NewerVersion)
				err = nil
			}
		}
		if len(items) > 0 && (err != nil || len(in.rest) == 0 || size >= Record || costly) {
			l.deliver(items, size)
			clear(items)
			items, size, costly = items[:0], 0, false
			large.release()
		}
		if err != nil {
			p.readEnded(err)
			return
		}
	}
}

// activity finds out whether one direction of a connection is busy, see protocol.LinkBusy.
type activity struct {
	link      *Link
	receiving bool
	since     time.Time // of the last report, or of the end of the last pause; zero: it pauses
}

// note is called after each read or write. hasMore is set if further data is known to follow.
func (a *activity) note(hasMore bool) {
	switch {
	case !hasMore:
		a.since = time.Time{}
	case a.since.IsZero():
		a.since = time.Now()
	case time.Since(a.since) >= protocol.BusyAfter:
		a.since = time.Now()
		a.link.host.Post(protocol.LinkBusy{Link: a.link.ID, Receiving: a.receiving})
	}
}

// parts are the parts of a large frame that have arrived. Each has partMin bytes and a function that releases its memory.
type parts []func()

func (p *parts) grow(l *Link, bytes int) error {
	for len(*p) < bytes/partMin {
		release, err := l.host.Hold(l.ctx, partMin, func() {
			if l.end(protocol.DownStalled) {
				l.log.Warn("link closed: a large message did not arrive in time, and others need its memory", "peer", l.Peer.Name, "addr", l.Addr)
			}
		})
		if err != nil {
			return err //nolint:wrapcheck // the link has ended
		}
		*p = append(*p, release)
	}
	return nil
}

func (p *parts) release() {
	for _, release := range *p {
		release()
	}
	*p = nil
}

func (p *pipe) readEnded(err error) {
	l := p.link
	if errors.Is(err, io.EOF) {
		l.closedByPeer()
		return
	}
	var garbage *wire.Error
	if l.end(downWhy(err)) && errors.As(err, &garbage) {
		l.host.Unread(garbage.Why.String())
		l.log.Warn("link closed: the peer sent an invalid message", "peer", l.Peer.Name, "addr", l.Addr, "err", err)
	}
}

// deliver passes received messages to the host. It blocks while the host has too many. When the link has ended, it
// discards them.
func (l *Link) deliver(items []protocol.Input, size int) {
	in := &l.in
	if in.pass(size, l.over, holdMax) != nil {
		return
	}
	if in.delays() {
		items = slices.Clone(items)
		if !in.later.add(in.delay(), func() { l.host.PostFrames(items, size) }) {
			l.end(protocol.DownStalled)
		}
		return
	}
	l.host.PostFrames(items, size)
}

// downWhy returns the reason for the end of a link as the core knows it.
func downWhy(err error) protocol.DownWhy {
	var garbage *wire.Error
	switch {
	case errors.Is(err, io.EOF):
		return protocol.DownClosed
	case errors.As(err, &garbage):
		return protocol.DownGarbage
	case errors.Is(err, os.ErrDeadlineExceeded):
		return protocol.DownStalled
	default:
		return protocol.DownReset
	}
}
