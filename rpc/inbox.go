package rpc

import (
	"context"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/base/memory"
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

// finished sorts the results of a call by node name. It needs no lock.
func finished(it *item) {
	done := it.frame.GetDone()
	verdicts := done.GetMulticall().GetVerdicts()
	if done.GetAbcast() != nil {
		verdicts = done.GetAbcast().GetVerdicts()
	}
	sortVerdicts(verdicts)
	sortVerdicts(done.GetMulticall().GetExtra())
}

func sortVerdicts(list []*starlingv1.NodeVerdict) {
	slices.SortFunc(list, func(a, b *starlingv1.NodeVerdict) int {
		if byName := strings.Compare(a.GetName(), b.GetName()); byName != 0 {
			return byName
		}
		return strings.Compare(a.GetNodeId(), b.GetNodeId())
	})
}

// replyCost returns the memory for a reply until the application has it. This is its size and the size of its copy in the response,
// where base64 makes it a third larger.
func replyCost(size int) int { return size * 7 / 3 }

// HoldResponse returns a context for the calls that are made for one request of a user. The memory of their results stays counted until
// release is called, which the transport does when it has written the response.
func (s *Service) HoldResponse(ctx context.Context, uid uint32) (_ context.Context, release func()) {
	ctx, taken := memory.HoldResponse(api.WithUser(ctx, uid))
	return ctx, func() { s.cfg.Memory.User(uid).Give(taken()) }
}

// put queues a frame for the caller. A session is ended if its application does not read its results, because they must not be
// dropped silently.
func (c *call) put(it item) {
	if c.split != nil {
		c.split.ended(it.frame.GetDone())
	}
	switch {
	case c.inbox == nil || c.isPart:
		c.memory.Give(it.held)
	case c.app != nil:
		c.app.put(it)
	default:
		c.inbox.put(it)
	}
}
