package client

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// workers runs the handlers of a session, in the order of the requests and at most Options.Handlers at a time. Its goroutines remain
// until the session ends, because growing a new stack costs more CPU time than a small handler.
//
// A worker that begins a job calls one more if work is left. So quick handlers need few goroutines, and slow ones soon have all.
type workers struct {
	mu      sync.Mutex
	called  sync.Cond
	jobs    []*job // with handlers that have not begun, oldest first; the sidecar limits their number
	idle    int    // workers that wait for called
	unused  int    // number of workers that can still be created
	calling bool   // a worker was called and has not begun yet
	batches int    // jobs of this kind that have not ended
	ended   bool
}

// job is a request, or a batch of them.
type job struct {
	request *starlingv1.Request
	session *session
	handler Handler
	ordered bool // it takes its turn, and one worker runs all of a batch
	ctx     requestContext
	delayed bool // it may have waited for a batch

	requests []Request     // of a batch, from the beginning of its first handler
	begun    atomic.Int32  // index of the next one
	ended    atomic.Int32  // number of handlers
	failed   atomic.Uint32 // number of handlers
}

// hasCaller reports whether a caller still waits for the result.
func (j *job) hasCaller() bool { return !j.request.GetOneWay() && !j.ctx.hasEnded() }

// isAnswer reports whether an error answers a call in time. Its caller may no longer need it: after a lookup's first
// reply, "not found" from the other nodes is no failure.
func (j *job) isAnswer(err error) bool {
	if j.request.GetOneWay() {
		return false
	}
	left := time.Until(j.ctx.deadline)
	if _, isAppError := errors.AsType[*AppError](err); isAppError {
		return left > 0
	}
	// A timeout can arrive as a cancellation just before this process reaches the deadline.
	margin := seconds(j.request.GetRemainingSeconds()) / 10
	return left > margin && j.session.ctx.Err() == nil
}

// handleRequest runs the handlers of a request in other goroutines.
func (c *Client) handleRequest(s *session, r *starlingv1.Request) {
	j := &job{request: r, ctx: requestContext{session: s.ctx, deadline: time.Now().Add(seconds(r.GetRemainingSeconds()))}}
	c.mu.Lock()
	served := c.handlers[r.GetMethod()]
	c.mu.Unlock()
	j.session = s
	j.handler = served.handler
	j.ordered = served.isOrdered && r.GetOneWay()
	s.mu.Lock()
	s.requests[r.GetId()] = &j.ctx
	s.mu.Unlock()
	c.handling.Add(1)
	if !j.ordered || c.turns.add(j) {
		c.queueJob(j)
	}
}

// queueJob gives a job to the workers of its session. If that has ended while it waited for its turn, it is dropped.
func (c *Client) queueJob(j *job) {
	w := &j.session.workers
	w.mu.Lock()
	if w.ended || (j.ordered && j.session.ctx.Err() != nil) {
		w.mu.Unlock()
		c.dropJob(j)
		return
	}
	defer w.mu.Unlock()
	j.delayed = w.batches > 0
	if j.request.GetCount() > 0 {
		w.batches++
	}
	w.jobs = append(w.jobs, j)
	c.callWorkerLocked(j.session)
}

func (c *Client) callWorkerLocked(s *session) {
	switch w := &s.workers; {
	case w.calling || len(w.jobs) == 0 || w.ended:
	case w.idle > 0:
		w.idle, w.calling = w.idle-1, true
		w.called.Signal()
	case w.unused > 0:
		w.unused, w.calling = w.unused-1, true
		c.running.Go(func() { c.work(s) })
	}
}

// end makes the workers exit when no job is left.
func (w *workers) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	w.called.Broadcast()
}

func (c *Client) work(s *session) {
	for j := c.nextJob(s, true); j != nil; j = c.nextJob(s, false) {
		if j.request.GetCount() > 0 {
			c.runBatch(s, j)
		} else {
			c.runRequest(s, j)
		}
	}
}

// nextJob waits for a job. It returns nil if the session has ended.
func (c *Client) nextJob(s *session, wasCalled bool) *job {
	w := &s.workers
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		if wasCalled {
			w.calling = false
		}
		if j := w.takeLocked(); j != nil || w.ended {
			c.callWorkerLocked(s)
			return j
		}
		w.idle++
		w.called.Wait()
		wasCalled = true
	}
}

// takeLocked returns the oldest job, or nil. An unordered batch stays in the queue until all its handlers have begun.
func (w *workers) takeLocked() *job {
	for len(w.jobs) > 0 {
		j := w.jobs[0]
		isBatch := j.request.GetCount() > 0
		if isBatch && j.requests == nil {
			j.requests = unpack(j.request)
		}
		if !j.ordered && int(j.begun.Load()) < len(j.requests) {
			return j
		}
		if w.jobs[0] = nil; len(w.jobs) == 1 {
			w.jobs = w.jobs[:0]
		} else {
			w.jobs = w.jobs[1:]
		}
		if !isBatch || j.ordered {
			return j
		}
	}
	return nil
}

// unpack returns the requests of a batch. There is at least one.
func unpack(r *starlingv1.Request) []Request {
	list, next, rest := make([]Request, min(r.GetCount(), batch.MaxCount)), request(r), r.GetPayload().GetData()
	for i := range list {
		next.Payload.Data, rest, _ = batch.Cut(rest)
		list[i] = *next
		if next.Missed = 0; next.Metadata != nil {
			next.Metadata = maps.Clone(next.Metadata)
		}
	}
	return list
}

// runBatch runs handlers of a batch until all have begun. The worker that ends the last one replies.
func (c *Client) runBatch(s *session, j *job) {
	var n int32
	for i := int(j.begun.Add(1)); i <= len(j.requests); i = int(j.begun.Add(1)) {
		n++
		if s.ctx.Err() != nil {
			s.dropped.Add(1)
		} else if _, err := c.callHandler(j, &j.requests[i-1]); err != nil {
			j.failed.Add(1)
		}
	}
	if n > 0 && int(j.ended.Add(n)) == len(j.requests) {
		s.workers.mu.Lock()
		s.workers.batches--
		s.workers.mu.Unlock()
		c.endJob(s, j, &starlingv1.Reply{Id: j.request.GetId(), Failed: j.failed.Load()})
	}
}

func (c *Client) runRequest(s *session, j *job) {
	if j.delayed && j.ctx.hasEnded() {
		c.dropJob(j)
		return
	}
	out, err := c.callHandler(j, request(j.request))
	if j.request.GetOneWay() {
		out = Payload{} // an unused value must not fail because of its size
	}
	reply := c.reply(j.request.GetId(), out, err)
	if out.Data == nil && err == nil && j.ctx.hasEnded() {
		reply.Outcome = nil // the handler gave up when the context ended
	}
	c.endJob(s, j, reply)
}

// dropJob ends a job whose handler has not run.
func (c *Client) dropJob(j *job) {
	if j.request.GetOneWay() {
		j.session.dropped.Add(int64(batch.Messages(j.request.GetCount())))
	}
	c.endJob(j.session, j, &starlingv1.Reply{Id: j.request.GetId()})
}

func (c *Client) whyDropped(j *job) string {
	switch {
	case c.closed.Err() != nil:
		return "the client was closed before Drain had finished"
	case j.session.ctx.Err() != nil:
		return "the connection to the sidecar was lost"
	default:
		return "they had waited until their deadline"
	}
}

func (c *Client) endJob(s *session, j *job, reply *starlingv1.Reply) {
	s.mu.Lock()
	delete(s.requests, reply.GetId())
	isLast := len(s.requests) == 0
	s.mu.Unlock()
	if isLast && s.dropped.Load() > 0 {
		c.loud().Warn("received messages were dropped before their handlers had begun",
			"messages", s.dropped.Swap(0), "why", c.whyDropped(j))
	}
	// The connection closes a moment after the session has ended. A reply in between would hide dropped messages.
	if s.ctx.Err() == nil {
		_ = s.send(&starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Reply{Reply: reply}}) // it may end meanwhile
	}
	j.ctx.close()
	if j.ordered {
		for _, next := range c.turns.end(j) {
			c.queueJob(next)
		}
	}
	c.handling.Done()
}
