package backlog

import (
	"cmp"
	"math"
	"slices"

	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The events of all applications share a part of the memory. Otherwise a few applications that do not read theirs would
// use the memory for all calls. These numbers divide Pool.Max.
const (
	// From shortShare on, slow applications hold back all their publishers. The distance to waitingShare is for the
	// messages that are on their way then.
	shortShare = 8
	// From skippingShare on, the subscriptions that skip or hang lose messages.
	skippingShare = 4
	// From waitingShare on, all do.
	waitingShare = 3
)

// Memory is the budget of the user of an application. Take fails if it is used up, and Add does not. Max is 0 if there
// is no limit.
type Memory interface {
	Take(bytes int) bool
	Add(bytes int)
	Give(bytes int)
	Max() int64
}

// Pool has the queues of all applications of a node.
type Pool struct {
	// Max is the memory of the node in bytes. 0 means no limit.
	Max int64

	queues []*Queue // in the order in which they were opened
	// bytes is the memory of all backlogs, and confirmBytes that of the messages whose senders wait for handlers.
	bytes, confirmBytes int
}

// Bytes returns the memory of all queues, and of the messages that wait for confirmations.
func (p *Pool) Bytes() int { return p.bytes + p.confirmBytes }

// Event is a message or a gap for one application.
type Event struct {
	*starlingv1.Event

	Shared *Payload // nil in a gap
}

// Payload counts the memory of a message once, however many applications have it in a backlog.
type Payload struct {
	bytes      int
	part       int // of each subscriber, see Queue.parts
	backlogs   int
	writing    int // events that have left their backlogs, and that are not written yet
	confirming int
	memory     Memory // of the first application
}

// Share returns the Payload for the events of one message.
func Share(data []byte, subscribers int) *Payload {
	return &Payload{bytes: len(data), part: len(data) / max(subscribers, 1)}
}

func (e Event) size() int { return len(e.GetPayload().GetData()) + flow.MessageSize }

// eventBytes is the memory of an event and its frame, without the payload.
const eventBytes = 384

// cost returns the bytes that an event adds to the backlogs.
func (e Event) cost() int {
	if e.Shared == nil || e.Shared.backlogs > 0 {
		return eventBytes
	}
	return eventBytes + e.Shared.bytes
}

// takeMemory counts an event in the budget, and reports whether there is room for it.
func (q *Queue) takeMemory(e Event) bool {
	p := e.Shared
	if p == nil || p.backlogs+p.writing > 0 {
		return q.cfg.Memory.Take(eventBytes)
	}
	p.memory = q.cfg.Memory
	return q.cfg.Memory.Take(eventBytes + p.bytes)
}

// retain counts an event that enters a backlog, after takeMemory.
func (q *Queue) retain(e Event) {
	q.pool.bytes += e.cost()
	q.events++
	if p := e.Shared; p != nil {
		p.backlogs++
		q.parts += p.part
	}
}

// release returns the memory of an event that has left its backlog.
func (q *Queue) release(e Event) {
	if p := e.Shared; p != nil {
		p.backlogs--
		q.parts -= p.part
		p.giveIfUnused()
	}
	q.cfg.Memory.Give(eventBytes)
	q.events--
	q.pool.bytes -= e.cost()
}

func (p *Payload) giveIfUnused() {
	if p.backlogs+p.writing == 0 {
		p.memory.Give(p.bytes)
	}
}

// Written releases the payloads of the events that Next has returned.
func (q *Queue) Written() {
	for _, p := range q.writing {
		p.writing--
		p.giveIfUnused()
	}
	clear(q.writing)
	q.writing = q.writing[:0]
}

// MarkMax returns flow.Load.MarkMax for one of several queues that share a budget. A payload exists once, but each
// queue has an entry of its own for each message. So with many workers, small messages fill the memory long before they
// fill a queue. entryBytes is the memory of the entries of this queue.
func MarkMax(budget int64, queues, entryBytes, backlog int) int {
	if budget == 0 || entryBytes == 0 {
		return math.MaxInt32
	}
	share := budget / shortShare / int64(max(queues, 1))
	return int(min(int64(backlog)*share/int64(entryBytes), math.MaxInt32))
}

func (q *Queue) markMax() int {
	return MarkMax(q.pool.Max, len(q.pool.queues), q.events*eventBytes, max(q.bytes, q.Load.Backlog()))
}

// AwaitConfirmation counts a message whose sender waits for the application, until Confirmed is called. The overlay
// keeps such a message also after it has left the queue.
func (q *Queue) AwaitConfirmation(p *Payload) {
	if p.confirming == 0 {
		q.pool.confirmBytes += p.bytes
	}
	p.confirming++
	q.parts += p.part
}

// Confirmed undoes AwaitConfirmation.
func (q *Queue) Confirmed(p *Payload) {
	q.parts -= p.part
	p.confirming--
	if p.confirming == 0 {
		q.pool.confirmBytes -= p.bytes
	}
}

// isShort reports whether the subscriptions that wait, of all applications together, use too much memory.
func (p *Pool) isShort() bool {
	share, backlog := int(p.Max/shortShare), 0
	if share == 0 || p.Bytes() < share {
		return false
	}
	for _, q := range p.queues {
		// The parts include subscriptions that skip or hang, and the load includes messages that have left the sidecar.
		backlog += min(q.Parts(), q.Load.Backlog())
	}
	return backlog >= share
}

// makeRoom reports whether a backlog may take some memory. It drops the latest messages of others that skip or hang.
func (q *Queue) makeRoom(b *backlog, cost int) bool {
	p := q.pool
	fits := func(bytes int, share int64) bool {
		limit := int(p.Max / share)
		return limit == 0 || p.bytes == 0 || p.bytes+bytes <= limit
	}
	for !fits(cost+p.confirmBytes, skippingShare) {
		owner, longest := p.longestDroppable()
		if q.isDroppable(b) && b.bytes > 0 && longest.bytes <= b.bytes {
			return false
		}
		if longest == nil || !owner.dropLastMessage(longest) {
			return fits(cost, waitingShare)
		}
	}
	return true
}

// isDroppable reports whether a backlog loses messages to make room. An application that keeps up has little, and must
// not suffer for those that wait.
func (q *Queue) isDroppable(b *backlog) bool {
	const littleShare = 128
	return !b.IsWaitedFor() && int64(q.bytes+q.events*eventBytes) > q.cfg.Memory.Max()/littleShare
}

// longestDroppable returns nil if no backlog is droppable.
func (p *Pool) longestDroppable() (owner *Queue, longest *backlog) {
	for _, q := range p.queues {
		for _, b := range q.backlogs { // any order: the topic decides between equal ones
			isLongest := longest == nil || cmp.Or(b.bytes-longest.bytes, cmp.Compare(b.topic, longest.topic)) > 0
			if isLongest && q.isDroppable(b) {
				owner, longest = q, b
			}
		}
	}
	return owner, longest
}

// dropLastMessage returns false if the backlog has only gaps.
func (q *Queue) dropLastMessage(b *backlog) bool {
	for i, e := range slices.Backward(b.events) {
		if e.GetGap() == 0 {
			b.events = slices.Delete(b.events, i, i+1)
			q.miss(b, e.Event)
			q.discard(b, e)
			return true
		}
	}
	return false
}
