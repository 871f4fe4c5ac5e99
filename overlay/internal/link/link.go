package link

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/panics"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Limits are the limits of one link.
type Limits struct {
	// ControlQueue, EchoQueue and BulkQueue limit the bytes that wait to be written. A frame that does not fit ends the
	// link, unless the queue is empty. With low values, bursts end links; high values use memory, and a slow peer gets
	// old messages.
	ControlQueue, EchoQueue, BulkQueue int
	// WriteStall limits the duration of one write of at most 16 KiB. After it, the link ends. With low values, slow
	// networks end links; with high values, a peer that has stopped reading is detected later.
	WriteStall time.Duration
	// Flush limits the time to write the queued frames after Hangup.
	Flush time.Duration
}

// Conn is a connection of a link.
type Conn interface {
	// Read returns io.EOF only if the peer has called CloseWrite. If the connection just ends, for example because the
	// peer was killed, it returns io.ErrUnexpectedEOF.
	io.ReadWriter
	// SetWriteDeadline limits a write of at most Record bytes. In a longer one, each record has Limits.WriteStall.
	SetWriteDeadline(t time.Time) error
	// CloseWrite notifies the peer that nothing more will be written.
	CloseWrite() error
	// Close closes the connection. If hard is true, it discards the data that the kernel has not sent (SO_LINGER 0), so
	// that a paused peer does not receive it much later.
	Close(hard bool)
}

// Host connects a link to the rest of the node. Its methods are called by many goroutines. Only PostFrames can block.
type Host interface {
	// Post reports a LinkUp, LinkBusy or LinkDown.
	Post(in protocol.Input)
	// PostFrames delivers received messages. size is the number of bytes of their frames. It blocks while too many
	// bytes wait to be processed. It does not keep the slice.
	PostFrames(in []protocol.Input, size int)
	// Hold is called for each further part of a large message that has arrived, with its size. It blocks while incomplete
	// messages need too much memory. If stop is called, the message has taken too long, and the link must end. stop must not
	// block. The caller calls release when it does not need the memory any more.
	Hold(ctx context.Context, size int, stop func()) (release func(), err error)
	// OpenLane opens an additional connection to the link's peer.
	OpenLane(l *Link) (Conn, *Frames, error)
	// Check returns a *wire.Error if a received message is forged. Such a message ends the link. It may take long, but a peer
	// sends large messages over an additional connection, so that they do not delay pings.
	Check(msg protocol.Message) error
	// Unread counts an invalid frame by its reason. Such a frame ends the link, unless the reason is wire.NewerVersion.
	Unread(why string)
}

// Link is a link with one peer. If one of its connections ends, the link ends. Set the exported fields before Run.
type Link struct {
	// IsTouched means that the event loop has yet to call Flush. Only that goroutine uses it.
	IsTouched bool

	ID     protocol.LinkID
	Theirs protocol.LinkID // the peer's ID of the link, which additional connections contain
	Kind   protocol.LinkKind
	Peer   protocol.PeerInfo
	Addr   string
	Panics panics.Handler // of its goroutines

	host   Host
	limits Limits
	log    *slog.Logger
	ctx    context.Context // ends with the link
	cancel context.CancelFunc
	over   <-chan struct{} // the same, for select
	in     direction
	out    direction

	mu          sync.Mutex       // guards the rest; taken before a pipe's
	running     sync.WaitGroup   // of readers and writers; none is added after why is set
	why         protocol.DownWhy // zero while the link is up
	hungUp      bool
	pipes       []*pipe                // the first one is the main connection
	ended       int                    // connections that the peer has closed with CloseWrite
	bulk        *pipe                  // the connection for large frames, which can still be opening; nil until needed
	hasPayloads bool                   // the lane has had long frames
	isHeavy     [protocol.Streams]bool // streams, see isLight
	early       int                    // bytes, see startsEarly
	timer       *time.Timer            // ends the link after a timeout
}

// lanesMax limits the additional connections (lanes) of a link, no matter which side has opened them.
const lanesMax = 4

var errLanes = errors.New("the link has the maximum number of additional connections")

// New returns a link that does not run yet. Set its exported fields, then call Run.
func New(host Host, limits Limits, log *slog.Logger) *Link {
	ctx, cancel := context.WithCancel(context.Background())
	return &Link{host: host, limits: limits, log: log, ctx: ctx, cancel: cancel, over: ctx.Done()}
}

// Run posts LinkUp, transfers frames over the connection until the link ends, calls ended, and posts LinkDown as the
// last event. When it returns, no goroutine of the link is left.
func (l *Link) Run(c Conn, in *Frames, up protocol.LinkUp, ended func()) {
	up.Link, up.Peer, up.Kind, up.Addr = l.ID, l.Peer, l.Kind, l.Addr
	main := l.newPipe()
	l.running.Add(1)       // so that the link cannot end before it has started
	if !l.adopt(main, c) { // the core still gets LinkUp and LinkDown
		c.Close(true)
		l.end(protocol.DownHungUp)
	}
	l.host.Post(up) // before frames can be received; from now on the core can send
	l.Panics.Go(&l.running, main.write)
	l.Panics.Go(&l.running, func() { main.read(in) })
	<-l.over
	l.running.Done()
	l.running.Wait()
	l.in.later.stop() // so that no frame is delivered after LinkDown
	l.out.later.stop()
	ended()
	l.host.Post(protocol.LinkDown{Link: l.ID, Why: l.why})
}

// AddLane adds an additional connection that the peer has opened. It returns false if the link cannot take it; the
// caller must then close it.
func (l *Link) AddLane(c Conn, in *Frames) bool { return l.attach(l.newPipe(), c, in) }

func (l *Link) newPipe() *pipe {
	return &pipe{
		link: l, wake: make(chan struct{}, 1),
		q: queue{max: [classes]int{control: l.limits.ControlQueue, echo: l.limits.EchoQueue, bulk: l.limits.BulkQueue}},
	}
}

// attach adds an additional connection and starts its goroutines.
func (l *Link) attach(p *pipe, c Conn, in *Frames) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.adoptLocked(p, c) {
		return false
	}
	l.Panics.Go(&l.running, p.write)
	l.Panics.Go(&l.running, func() { p.read(in) })
	return true
}

// adopt adds a connection. It returns false if the link has ended or has too many connections.
func (l *Link) adopt(p *pipe, c Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.adoptLocked(p, c)
}

func (l *Link) adoptLocked(p *pipe, c Conn) bool {
	p.conn = c
	if l.why != 0 || l.hungUp || len(l.pipes) > lanesMax {
		return false
	}
	l.pipes = append(l.pipes, p)
	return true
}

// Send queues the frame of msg and does not block. It keeps the payloads of the frame, see Frame. Call Flush after it.
func (l *Link) Send(msg protocol.Message, frame ...[]byte) {
	if !l.out.delays() {
		l.queue(msg, frame)
		return
	}
	kept := Frame(frame).clone()
	ok := l.out.later.add(l.out.delay(), func() {
		l.queue(msg, kept)
		l.Flush()
	})
	if !ok {
		l.end(protocol.DownStalled)
	}
}

func (l *Link) queue(msg protocol.Message, frame Frame) {
	c, key := classOf(msg, frame.size())
	l.mu.Lock()
	if l.why != 0 || l.hungUp {
		l.mu.Unlock()
		return // the core will get a LinkDown
	}
	p := l.pipeFor(key, frame.size())
	p.mu.Lock()
	p.hurry = p.hurry || (!key.isOnMain && p.q.size() == 0 && isAwaited(msg))
	ok := p.q.push(c, key, frame...)
	p.mu.Unlock()
	l.mu.Unlock()
	if !ok && l.end(protocol.DownStalled) {
		l.log.Warn("link closed: the send queue is full", "peer", l.Peer.Name, "addr", l.Addr, "queue", c.String())
	}
}

// Flush wakes the writers, which then write the queued frames.
func (l *Link) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.pipes {
		p.poke()
	}
}

// Hangup ends the link. If flush is true, it first writes the queued frames and waits until the peer has closed its
// side, at most for Limits.Flush.
func (l *Link) Hangup(flush bool) {
	l.mu.Lock()
	first := !l.hungUp && l.why == 0
	l.hungUp = true
	if first && flush {
		l.shareMain()
		for _, p := range l.pipes {
			p.hangup()
		}
		l.endIn(l.limits.Flush, protocol.DownStalled)
	}
	l.mu.Unlock()
	if !flush {
		l.end(protocol.DownHungUp)
	}
}

// endIn ends the link after a time, unless it ends before. The caller holds mu.
func (l *Link) endIn(wait time.Duration, why protocol.DownWhy) {
	if l.timer == nil && l.why == 0 {
		l.timer = time.AfterFunc(wait, func() { l.end(why) })
	}
}

// closedByPeer handles the end of one connection that the peer has closed with CloseWrite. The link ends with the last
// one, or after Limits.Flush.
func (l *Link) closedByPeer() {
	l.mu.Lock()
	l.ended++
	last := l.ended == len(l.pipes)
	l.endIn(l.limits.Flush, protocol.DownClosed)
	l.mu.Unlock()
	if last {
		l.end(protocol.DownClosed)
	}
}

// end ends the link. Only the first reason counts. It returns false if the link had ended before.
func (l *Link) end(why protocol.DownWhy) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.why != 0 {
		return false
	}
	l.why = why
	if l.hungUp {
		l.why = protocol.DownHungUp
	}
	l.cancel()
	for _, p := range l.pipes {
		p.conn.Close(why != protocol.DownClosed)
	}
	if l.timer != nil {
		l.timer.Stop()
	}
	return true
}

// SetFaults replaces the injected faults.
func (l *Link) SetFaults(in, out Fault) {
	l.in.set(in)
	l.out.set(out)
}

// Delays reports whether an injected fault holds back frames, which are queued later.
func (l *Link) Delays() bool { return l.out.delays() }

// Break ends the link like a broken network connection.
func (l *Link) Break() { l.end(protocol.DownReset) }

// Measure returns the number of additional connections, and how many bytes wait to be written.
func (l *Link) Measure() (lanes, queued int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	pipes := l.pipes
	if l.bulk != nil && !slices.Contains(pipes, l.bulk) {
		pipes = append(slices.Clone(pipes), l.bulk)
	}
	for _, p := range pipes {
		p.mu.Lock()
		queued += p.q.size()
		p.mu.Unlock()
	}
	return max(len(l.pipes)-1, 0), queued
}
