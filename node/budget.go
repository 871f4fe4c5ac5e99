package node

import (
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// fitInto lowers the limits of the overlay's parts to shares of the budget. Each part may still hold one payload of the
// largest size.
func fitInto(b *memory.Budget, o *overlay.Config) {
	if o.Memory = b; b == nil {
		return
	}
	lower := func(limit *int, parts int64) {
		const largest = protocol.MaxPayload + 128<<10 // with topic, metadata and the entries in tables
		*limit = min(*limit, max(int(b.Max()/parts), largest))
	}
	calls, casts := &o.Core.Calls.Receiver, &o.Core.Broadcast
	calls.Room = b.Fits
	lower(&calls.OpenBytes, 3) // as much as the queues of subscribers, because confirmed messages are in both
	lower(&calls.KeptBytes, 4)
	lower(&calls.FinishedBytes, 4)
	lower(&casts.CacheBytes, 8)
	lower(&casts.OrderTotal, 16)
	o.Core.State.TotalBytes = min(o.Core.State.TotalBytes, max(int(b.Max()/8), protocol.MaxStateOwner))
	o.Core.State.Shared.Bytes = min(o.Core.State.Shared.Bytes, max(int(b.Max()/16), 2<<20))
	lower(&o.Limits.Inbox, 16)
	lower(&o.Core.Calls.Caller.Requests.FetchBytes, 4)
}
