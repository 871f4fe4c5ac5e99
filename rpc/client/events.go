package client

import (
	"sync/atomic"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Limits of the events that wait for the subscriptions of a client. The sidecar counts only their payloads, which is no limit for tiny ones.
const (
	eventBytes = 16 << 20 // of payloads; the limit of the sidecar can be lower
	waitingMax = 32 << 20 // bytes of memory; if it is too small, a burst causes a gap
	eventSize  = 384      // bytes of an event in addition to its content
	pairSize   = 64       // bytes of a pair of metadata in addition to its content
)

// subscription has the events that wait for one loop over the messages of a topic.
type subscription struct {
	client *Client
	topic  string
	events queue[*delivery]
	size   atomic.Int64 // bytes in events

	// Client.mu guards the rest.
	sent       bool     // a session has had it
	session    *session // in which it was last in effect
	overflowed bool     // events are dropped until the queue is empty; otherwise each free place would cause another gap
	endsInGap  bool     // the last event that was queued is a gap of the client
}

// handleEvent passes an event to all subscriptions to its topic.
func (c *Client) handleEvent(s *session, e *starlingv1.Event) {
	d := &delivery{event: event(e), id: e.GetId(), count: e.GetCount(), session: s, size: int64(eventSize + len(e.GetTopic()) + len(e.GetPayload().GetData()))}
	for key, value := range e.GetMetadata() {
		d.size += int64(pairSize + len(key) + len(value))
	}
	d.unread.Store(1) // until all subscriptions have it
	c.mu.Lock()       // otherwise a subscription that has ended could get the event, and would never return its credit
	for _, sub := range c.subs[e.GetTopic()] {
		sub.resumeLocked(s)
		sub.addLocked(d)
	}
	c.mu.Unlock()
	if d.unread.Load() > 1 {
		c.account(d)
	}
	d.processed(false)
}

// addLocked queues an event, or a gap if too many events wait. A subscription can use its share of the limit, whatever the others use.
func (sub *subscription) addLocked(d *delivery) {
	c, size := sub.client, sub.size.Load()
	full := c.waiting.Load() > waitingMax && size > waitingMax/max(c.backlogs.Load(), 1)
	sub.overflowed = size > 0 && (sub.overflowed || full)
	switch {
	case !sub.overflowed || d.id != 0: // the sidecar limits the number of events whose senders wait
		d.unread.Add(1)
		sub.pushLocked(d)
	case !sub.endsInGap:
		sub.pushGapLocked("the subscription was too slow; messages were dropped")
	}
}

func (sub *subscription) pushGapLocked(reason string) {
	sub.pushLocked(&delivery{event: Event{Topic: sub.topic, Gap: 1, Reason: reason}, size: eventSize})
}

func (sub *subscription) pushLocked(d *delivery) {
	sub.endsInGap = d.session == nil
	sub.count(d.size)
	sub.events.push(d)
}

func (sub *subscription) pop() (*delivery, bool) {
	d, ok := sub.events.pop()
	if ok {
		sub.count(-d.size)
	}
	return d, ok
}

func (sub *subscription) count(size int64) {
	sub.client.waiting.Add(size)
	switch now := sub.size.Add(size); {
	case size > 0 && now == size:
		sub.client.backlogs.Add(1)
	case size < 0 && now == 0:
		sub.client.backlogs.Add(-1)
	}
}

// resumeLocked reports a gap if the subscription is in effect in a new session, and the sidecar is too old to report it. That is after the
// registration, so that no message is missed after the gap, and before the first message.
func (sub *subscription) resumeLocked(s *session) {
	if sub.session != nil && sub.session != s && !s.knowsSubscribe() {
		sub.pushGapLocked("the connection to the sidecar was lost; messages may have been missed")
	}
	sub.session = s
}

// subscribed is called when the sidecar has accepted a registration.
func (c *Client) subscribed(s *session, parts []part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range parts {
		if p.kind == topicPart && c.session == s {
			for _, sub := range c.subs[p.name] {
				sub.resumeLocked(s)
			}
		}
	}
}
