package rpc

import (
	"github.com/starlingmesh/starling/internal/base/codec"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Memory: everything that has a payload counts in Config.Memory from the moment at which it is accepted until it has been written to
// an application or given to the overlay, which counts what it holds itself.

// frameSize is what a frame costs in addition to its payloads, in bytes. It is more for responses that an application can request
// without limit and that no other node has to produce.
const (
	frameSize    = flow.MessageSize
	responseSize = 1 << 10
)

// item is a frame that waits for an application.
type item struct {
	frame *starlingv1.ServerFrame
	size  int // bytes in the queue
	held  int // bytes in Config.Memory
}

// doneFrame returns the frame that ends a call.
func doneFrame(done *starlingv1.CallDone) *starlingv1.ServerFrame {
	return &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Done{Done: done}}
}

func requestFrame(r *starlingv1.Request) *starlingv1.ServerFrame {
	both := &struct { // one allocation instead of two
		frame   starlingv1.ServerFrame
		request starlingv1.ServerFrame_Request
	}{}
	both.request.Request = r
	both.frame.Frame = &both.request
	return &both.frame
}

// inbox is the queue for the results of calls. It belongs to an application, or to one unary call. Service.mu guards it.
type inbox struct {
	ready chan struct{} // has a value if there may be something to take; capacity 1
	items []item
	bytes int
}

func newInbox() inbox { return inbox{ready: make(chan struct{}, 1)} }

func (b *inbox) put(it item) {
	b.items = append(b.items, it)
	b.bytes += it.size
	b.wake()
}

func (b *inbox) wake() {
	select {
	case b.ready <- struct{}{}:
	default:
	}
}

// clear discards all items and releases their memory.
func (b *inbox) clear(held *memory.Budget) {
	for _, it := range b.items {
		held.Give(it.held)
	}
	b.items, b.bytes = nil, 0
}

// Ready has a value when Take may have frames.
func (a *App) Ready() <-chan struct{} { return a.inbox.ready }

// Wake gives Ready a value.
func (a *App) Wake() { a.inbox.wake() }

// putLocked queues a frame. If the application does not read its frames and the queue is full, its session ends.
func (a *App) putLocked(it item) {
	s := a.svc
	if a.gone == nil && a.inbox.bytes > 0 && a.inbox.bytes+it.size > s.cfg.ReplyBytes {
		s.countLocked("refused", string(api.TooSlow))
		a.detachLocked(api.Errorf(api.TooSlow, "connection closed: the application did not read its results, "+
			"and %s are waiting", sizeText(a.inbox.bytes)))
	}
	if a.gone != nil {
		a.memory.Give(it.held)
		return
	}
	a.limitMarkLocked(it.frame.GetDone().GetFailure())
	a.inbox.put(it)
}

// takeBytes limits the size of the frames that one Take returns. A larger frame is returned alone.
const takeBytes = 512 << 10

// takeBytesLocked is less if there are many applications, because each transport encodes its frames into a copy.
func (s *Service) takeBytesLocked() int {
	const share = 16 // of the memory, for all of these copies
	if s.cfg.Memory.Max() == 0 {
		return takeBytes
	}
	return int(min(takeBytes, 1+s.cfg.Memory.Max()/share/int64(max(len(s.apps), 1))))
}

// Take appends up to most frames to dst. Results of calls come first, then requests, if the application can handle more, then events,
// if it has confirmed enough of the earlier ones, and then changes of the members. When the application has been detached, Take
// returns the reason.
func (a *App) Take(dst []*starlingv1.ServerFrame, most int) ([]*starlingv1.ServerFrame, *api.Error) {
	s := a.svc
	size, end := 0, len(dst)+most
	s.mu.Lock()
	sizeMax := s.takeBytesLocked()
	more := func() bool { return len(dst) < end && size < sizeMax }
	a.memory.Give(a.handed) // these frames have been written
	a.handed = 0
	a.requests.releaseHanded()
	a.events.Written()
	items := a.inbox.items
	taken := 0
	for ; more() && taken < len(items); taken++ {
		dst = append(dst, items[taken].frame)
		a.handed += items[taken].held
		size += items[taken].size
	}
	a.inbox.bytes -= size
	if a.inbox.items = items[taken:]; taken == len(items) {
		a.inbox.items = nil
	}
	for more() && a.requests.hasCredit() && len(a.requests.waiting) > 0 {
		if r := a.nextTaskLocked(); r != nil {
			dst = append(dst, requestFrame(r))
			size += frameSize + len(r.GetPayload().GetData())
		}
	}
	for more() {
		e := a.nextEventLocked()
		if e == nil {
			break
		}
		dst = append(dst, &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Event{Event: e}})
		size += frameSize + len(e.GetPayload().GetData())
	}
	gone := a.gone
	s.mu.Unlock()

	for i := range taken {
		finished(&items[i])
		items[i] = item{}
	}
	for more() && len(a.updates) > 0 {
		f := <-a.updates // only Take receives from it
		dst, size = append(dst, f), size+codec.Size(f)
	}
	if !more() || size > 64<<10 {
		a.inbox.wake() // there may be more, and the next Take releases the memory of these frames
	}
	return dst, gone
}
