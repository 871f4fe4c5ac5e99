package rpc

import (
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc/backlog"
)

// A request counts in Config.Memory from the moment at which it enters a queue until its frame has been written. The
// copies of a request for several workers have the same payload, which counts once.

// taskBytes is the memory of a task and its frame, without the payload.
const taskBytes = 640

// sharedPayload counts one payload for as long as any of its copies needs it.
type sharedPayload struct {
	bytes  int
	copies int
	memory *memory.Budget // of the user whose worker got the first copy
}

func (p *sharedPayload) release() {
	p.copies--
	if p.copies == 0 {
		p.memory.Give(p.bytes)
	}
}

// cost returns the memory that a task adds when it enters a queue.
func (t *task) cost() int {
	if t.shared != nil && t.shared.copies > 0 {
		return taskBytes
	}
	return taskBytes + len(t.request.GetPayload().GetData())
}

// takeMemory counts a task for the queue of an application, and reports whether there is room for it.
func (t *task) takeMemory(a *App) bool {
	cost, q := t.cost(), &a.requests
	entries := q.len() * taskBytes
	if q.account.Hangs() { // all workers can hang together, and must still leave room for a large message to another one
		entries *= len(a.svc.methods[t.method])
	}
	// No caller waits for a one-way request, so it can be in the queue for a long time. It needs as much free memory as
	// the queue has then, and its own size again. So there is always some left for new calls.
	leavesRoom := !t.oneWay || a.memory.Fits(q.bytes+entries+2*cost)
	if !leavesRoom || !a.memory.Take(cost) {
		return false
	}
	t.held = cost
	if p := t.shared; p != nil {
		if p.copies == 0 {
			p.bytes = cost - taskBytes
			p.memory = a.memory
		}
		p.copies++
		t.held = taskBytes
	}
	return true
}

// giveMemory undoes takeMemory for a task that leaves its queue without reaching the application.
func (t *task) giveMemory() {
	t.app.memory.Give(t.held)
	if t.shared != nil {
		t.shared.release()
	}
}

// handOverMemory passes the memory of a task on to its frame.
func (t *task) handOverMemory() {
	a := t.app
	a.handed += t.held
	if t.shared != nil {
		a.requests.handed = append(a.requests.handed, t.shared)
	}
}

// releaseHanded is called when the frames of the requests that were taken have been written.
func (q *taskQueue) releaseHanded() {
	for _, p := range q.handed {
		p.release()
	}
	q.handed = nil
}

// requestsMarkLocked implements flow.Load.MarkMax for the requests of the application.
func (a *App) requestsMarkLocked() int {
	q := &a.requests
	return backlog.MarkMax(a.memory.Max(), len(a.svc.apps), q.len()*taskBytes, q.bytes)
}
