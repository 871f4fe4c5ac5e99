package overlay

import (
	"sync"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// The inbox limits the memory of received messages, in total and for each link. It does not interpret them.

// LinkShare is the part of the inbox that messages of one link can fill. With a larger part, a peer that floods this node would delay the
// messages of others.
const LinkShare = 32

// frameCost is the approximate memory of an input, without its frame.
const frameCost = 256

// largePayload is more than a batch of messages has, in bytes.
const largePayload = 32 << 10

// inbox is the queue of inputs for the event loop.
type inbox struct {
	Wake chan struct{} // has an element while items is not empty, and after poke

	mu      sync.Mutex // guards the rest
	room    sync.Cond  // signaled when bytes has fallen below max, and by Close
	items   []protocol.Input
	bytes   int                     // of the received frames in items
	from    map[protocol.LinkID]int // their weight by link
	max     int
	since   time.Time // when the first of items was added
	closed  bool
	waiting int // readers that wait for room
}

// newInbox returns an empty inbox. maxBytes limits the received messages.
func newInbox(maxBytes int) *inbox {
	b := &inbox{Wake: make(chan struct{}, 1), max: maxBytes, from: map[protocol.LinkID]int{}}
	b.room.L = &b.mu
	return b
}

// Post adds inputs and does not wait. It returns false if the event loop has ended.
func (b *inbox) Post(inputs ...protocol.Input) bool { return b.put(0, inputs, 0) }

// PostFrames adds received messages. size is the number of bytes of their frames. It waits while the inbox is full, or its part for
// the link is.
func (b *inbox) PostFrames(link protocol.LinkID, items []protocol.Input, size int) {
	b.put(link, items, size+frameCost*len(items))
}

// put adds inputs. link is 0 if they are not from a link.
func (b *inbox) put(link protocol.LinkID, items []protocol.Input, size int) bool {
	b.mu.Lock()
	for link != 0 && (b.bytes >= b.max || b.from[link] >= b.max/LinkShare) && !b.closed {
		b.waiting++
		b.room.Wait()
		b.waiting--
	}
	if b.closed {
		b.mu.Unlock()
		return false
	}
	if len(b.items) == 0 {
		b.since = time.Now()
	}
	b.items = append(b.items, items...)
	if link != 0 {
		b.bytes += size
		b.from[link] += b.weight(items[len(items)-1], size)
	}
	b.mu.Unlock()
	b.poke()
	return true
}

// weight returns how much of a link's part some messages fill. Only the last one can be costly or large. A costly message fills the whole part,
// or thousands of them from one link would delay others for seconds. A large payload needs no time in the event loop, and to forward many
// together saves CPU time.
func (b *inbox) weight(last protocol.Input, size int) int {
	r, _ := last.(protocol.Received)
	if protocol.IsCostly(r.Msg) {
		return size + b.max/LinkShare
	}
	if g, ok := r.Msg.(protocol.Gossip); ok {
		if body, ok := g.Body.(protocol.CastBody); ok && len(body.Payload) >= largePayload {
			return size / 4
		}
	}
	return size
}

// poke wakes the event loop.
func (b *inbox) poke() {
	select {
	case b.Wake <- struct{}{}:
	default:
	}
}

// Take returns all items, and when the first one was added. It reuses the slice old, which an earlier call has
// returned.
func (b *inbox) Take(old []protocol.Input) (items []protocol.Input, since time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	items, b.items, b.bytes = b.items, old[:0], 0
	clear(b.from)
	if b.waiting > 0 {
		b.room.Broadcast()
	}
	return items, b.since
}

// Close discards all items and rejects further ones. Waiting calls return.
func (b *inbox) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed, b.items = true, nil
	b.room.Broadcast()
}
