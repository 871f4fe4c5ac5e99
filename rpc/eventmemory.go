package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/internal/base/memory"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The events of all applications share a part of Config.Memory. Otherwise a few applications that do not read theirs
// would use the memory for all calls. These numbers divide Config.Memory.
const (
	// From shortShare on, slow applications hold back all their publishers. The distance to waitingShare is for the
	// messages that are on their way then.
	shortShare = 8
	// From skippingShare on, the subscriptions that skip or hang lose messages.
	skippingShare = 4
	// From waitingShare on, all do.
	waitingShare = 3
)

// queuedEvent is an event in a backlog.
type queuedEvent struct {
	*starlingv1.Event

	payload *sharedPayload // nil in a gap
}

// sharedPayload counts the memory of a message once, however many applications have it in a backlog.
type sharedPayload struct {
	bytes    int
	part     int // of each subscriber, see App.payloadParts
	backlogs int
	memory   *memory.Budget // of the first application
}

func sharePayload(data []byte, subscribers []*App) *sharedPayload {
	return &sharedPayload{bytes: len(data), part: len(data) / max(len(subscribers), 1)}
}

// cost returns the bytes that an event adds to the memory in use.
func (e queuedEvent) cost() int {
	if e.payload == nil || e.payload.backlogs > 0 {
		return frameSize
	}
	return frameSize + e.payload.bytes
}

// retainEvent counts an event that enters a backlog. The caller has taken its cost from the memory of the application.
func (a *App) retainEvent(e queuedEvent) {
	a.svc.eventBytes += e.cost()
	if p := e.payload; p != nil {
		if p.backlogs == 0 {
			p.memory = a.memory
		}
		p.backlogs++
		a.payloadParts += p.part
	}
}

// releaseEvent returns the memory of an event that has left its backlog.
func (a *App) releaseEvent(e queuedEvent) {
	if p := e.payload; p != nil {
		p.backlogs--
		a.payloadParts -= p.part
		if p.backlogs == 0 {
			p.memory.Give(p.bytes)
		}
	}
	a.memory.Give(frameSize)
	a.svc.eventBytes -= e.cost()
}

// isMemoryShort reports whether the subscriptions that wait, of all applications together, use too much memory.
func (a *App) isMemoryShort() bool {
	s, backlog := a.svc, 0
	share := int(s.cfg.Memory.Max() / shortShare)
	if share == 0 || s.eventBytes+s.confirmBytes < share {
		return false
	}
	for _, app := range s.apps {
		// The parts include subscriptions that skip or hang, and the load includes messages that have left the sidecar.
		backlog += min(app.payloadParts, app.eventLoad.Backlog())
	}
	return backlog >= share
}

// makeRoom reports whether a backlog may take some memory. It drops the latest messages of others that skip or hang.
func (a *App) makeRoom(b *backlog, cost int) bool {
	s := a.svc
	fits := func(bytes int, share int64) bool {
		limit := int(s.cfg.Memory.Max() / share)
		return limit == 0 || s.eventBytes == 0 || s.eventBytes+bytes <= limit
	}
	for !fits(cost+s.confirmBytes, skippingShare) {
		owner, longest := longestDroppable(s.apps)
		if b.isDroppable(a) && b.bytes > 0 && longest.bytes <= b.bytes {
			return false
		}
		if longest == nil || !owner.dropLastMessage(longest) {
			return fits(cost, waitingShare)
		}
	}
	return true
}

// isDroppable reports whether a backlog of an application loses messages to make room. An application that keeps up has
// little, and must not suffer for those that wait.
func (b *backlog) isDroppable(owner *App) bool {
	const littleShare = 128
	return !b.IsWaitedFor() && int64(owner.eventBytes) > owner.memory.Max()/littleShare
}

// longestDroppable returns nil if no backlog is droppable.
func longestDroppable(apps []*App) (owner *App, longest *backlog) {
	for _, a := range apps {
		for _, b := range a.backlogs {
			if b.isDroppable(a) && (longest == nil || b.bytes > longest.bytes) {
				owner, longest = a, b
			}
		}
	}
	return owner, longest
}

// dropLastMessage returns false if the backlog has only gaps.
func (a *App) dropLastMessage(b *backlog) bool {
	for i, e := range slices.Backward(b.events) {
		if e.GetGap() == 0 {
			b.events = slices.Delete(b.events, i, i+1)
			a.miss(b, e.Event)
			a.discard(b, e, queueFull(a))
			return true
		}
	}
	return false
}
