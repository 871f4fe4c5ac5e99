package node

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/panics"
)

const (
	// logWait is how long a goroutine waits until its line is written. So the log is current unless its reader is slow.
	logWait = 10 * time.Millisecond
	// logQueueMax limits the lines that wait for a slow reader. Further ones are dropped.
	logQueueMax = 1024
	// logFlush is how long a node that stops waits for these lines.
	logFlush = time.Second
)

// logQueue passes lines to a handler that can block, such as one that writes to a pipe whose reader has stopped. The
// event loop logs, too, so no line may wait for it.
type logQueue struct {
	root slog.Handler

	mu       sync.Mutex // guards the rest
	caught   panics.Handler
	lines    []logLine
	empty    chan struct{} // closed when the writer has ended; nil if none runs
	isBehind bool          // a line has waited for logWait, and the queue has not been empty since
	dropped  uint64        // since the start
	reported uint64        // of these
	failed   uint64        // lines that the handler could not write; a line about them would fail too
}

type logLine struct {
	handler slog.Handler
	ctx     context.Context
	record  slog.Record
}

// queuedHandler is a slog.Handler that passes its lines through a logQueue.
type queuedHandler struct {
	slog.Handler
	queue *logQueue
}

// Handle never fails. If the handler does, the line counts as dropped.
func (h queuedHandler) Handle(ctx context.Context, record slog.Record) error {
	if empty := h.queue.add(logLine{h.Handler, ctx, record.Clone()}); empty != nil {
		h.queue.await(empty, logWait)
	}
	return nil
}

// WithAttrs returns a handler that adds these attributes to each record.
func (h queuedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return queuedHandler{h.Handler.WithAttrs(attrs), h.queue}
}

// WithGroup returns a handler that adds a group to each record.
func (h queuedHandler) WithGroup(name string) slog.Handler {
	return queuedHandler{h.Handler.WithGroup(name), h.queue}
}

// add queues or drops a line. It returns the channel to wait for, or nil if the writer is behind.
func (q *logQueue) add(line logLine) (empty <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == logQueueMax {
		q.dropped++
		return nil
	}
	q.lines = append(q.lines, line)
	if q.empty == nil {
		q.empty = make(chan struct{})
		go q.write(q.caught)
	}
	if q.isBehind {
		return nil
	}
	return q.empty
}

func (q *logQueue) await(empty <-chan struct{}, most time.Duration) {
	select {
	case <-empty:
	case <-time.After(most):
		q.mu.Lock()
		defer q.mu.Unlock()
		q.isBehind = q.empty != nil
	}
}

// write runs until the queue is empty.
func (q *logQueue) write(caught panics.Handler) {
	for line, exists := q.next(); exists; line, exists = q.next() {
		if err := line.write(caught); err != nil {
			q.mu.Lock()
			q.failed++
			q.mu.Unlock()
		}
	}
}

func (l logLine) write(caught panics.Handler) error {
	defer caught.Recover()
	return l.handler.Handle(l.ctx, l.record)
}

// catchPanics keeps a panic in the handler of a program from crashing that program.
func (q *logQueue) catchPanics(h panics.Handler) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.caught = h
}

// next returns the next line. The number of the dropped ones follows the last.
func (q *logQueue) next() (line logLine, exists bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case len(q.lines) > 0:
		line, q.lines[0] = q.lines[0], logLine{}
		q.lines = q.lines[1:]
	case q.dropped > q.reported:
		record := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped, because the log was not read", 0)
		record.AddAttrs(slog.Uint64("lines", q.dropped-q.reported))
		line, q.reported = logLine{q.root, context.Background(), record}, q.dropped
	default:
		close(q.empty)
		q.lines, q.empty, q.isBehind = nil, nil, false
		return line, false
	}
	return line, true
}

// flush waits a moment for the lines in the queue.
func (q *logQueue) flush() {
	q.mu.Lock()
	empty := q.empty
	q.mu.Unlock()
	if empty != nil {
		q.await(empty, logFlush)
	}
}

func (q *logQueue) droppedLines() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped + q.failed
}
