package flow

import (
	"maps"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Targets limits the one-way messages that travel in calls and have no result yet, for each node. The zero value is ready for use.
type Targets struct {
	members int
	open    map[peer.ID]target
}

type target struct {
	calls, bytes int
	movedAt      time.Time // of the last result, or of the first call
	retryAt      time.Time // when the sender was to call Wait again; zero after a result
	silent       bool      // it has not responded since it stalled
}

const (
	// CallsMax is the number of open calls to one node. If it is too high, a node that hangs uses up the limits for all calls.
	CallsMax = 128
	// slowBytes is the rate of a slow network in bytes per second. Large messages have that much more time than Patience.
	slowBytes = 2 << 20
)

// SetMembers sets the number of members, and forgets idle nodes.
func (t *Targets) SetMembers(n int) {
	t.members = n
	maps.DeleteFunc(t.open, func(_ peer.ID, o target) bool { return o.calls == 0 })
}

// Full reports whether a node has no room for another message.
func (t *Targets) Full(id peer.ID) bool {
	o := t.open[id]
	return o.calls >= CallsMax || o.bytes >= share(t.members)
}

// Wait returns how long a message to a node must wait until Wait is called again. It is 0 if the node has room, or if it is silent. Then
// the sender omits a node that is full.
func (t *Targets) Wait(now time.Time, id peer.ID) time.Duration {
	if !t.Full(id) {
		return 0
	}
	o := t.open[id]
	if !o.retryAt.IsZero() && now.Sub(o.retryAt) > TickEvery { // the sender itself stood still, and may not have read the results yet
		o.movedAt = now
		t.open[id] = o
	}
	wait := min(t.SilentIn(now, id), TickEvery)
	if o.retryAt = (time.Time{}); wait > 0 {
		o.retryAt = now.Add(wait)
	}
	t.open[id] = o
	return wait
}

// SilentIn returns how long the sender still waits for the next result of a node that has open calls. It is 0 if the node is silent.
func (t *Targets) SilentIn(now time.Time, id peer.ID) time.Duration {
	o := t.open[id]
	if o.silent {
		return 0
	}
	return max(0, o.movedAt.Add(Patience+time.Duration(o.bytes/max(o.calls, 1))*time.Second/slowBytes).Sub(now))
}

// Send counts a call. Done must follow.
func (t *Targets) Send(now time.Time, id peer.ID, bytes int) {
	if t.open == nil {
		t.open = map[peer.ID]target{}
	}
	o := t.open[id]
	if o.calls == 0 { // a node that was silent some time ago may have recovered
		o.silent, o.movedAt = o.silent && now.Sub(o.movedAt) < silentRest, now
	}
	o.calls++
	o.bytes += bytes
	t.open[id] = o
}

// Done ends a call. responded is true if the result is that of the node itself.
func (t *Targets) Done(now time.Time, id peer.ID, bytes int, responded bool) {
	o := t.open[id]
	o.calls--
	o.bytes -= bytes
	o.silent, o.movedAt, o.retryAt = !responded, now, time.Time{}
	if t.open[id] = o; o.calls == 0 && responded {
		delete(t.open, id)
	}
}
