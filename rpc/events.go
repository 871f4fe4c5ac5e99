package rpc

import (
	"cmp"
	"math"
	"slices"

	"github.com/starlingmesh/starling/internal/batch"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// slackMax limits the bytes of processed events for which an application needs to send no Credit. A frame for each event would cost as
// much as the event.
const slackMax = 1 << 10

// overflow is a topic of which messages did not fit into the queue of an application. Its gap follows the events that were queued then.
type overflow struct {
	topic string
	due   uint64 // a value of App.taken
}

// addEvent queues an event. It returns false if the event was dropped. A gap then reports the loss.
func (a *App) addEvent(e *starlingv1.Event) bool {
	s, size := a.svc, eventSize(e)
	if e.GetGap() == 0 {
		a.covered = 0
		s.rates.add(e.GetTopic(), rateReceived, batch.Messages(e.GetCount()))
	}
	full := a.eventBytes > 0 && a.eventBytes+size > s.cfg.EventBytes
	if a.missed[e.GetTopic()] > 0 || full || !s.makeRoom(a, size) || !a.memory.Take(size) {
		a.miss(e)
		return false
	}
	a.events = append(a.events, e)
	a.eventBytes += size
	s.eventBytes += size
	a.inbox.wake()
	return true
}

func eventSize(e *starlingv1.Event) int { return len(e.GetPayload().GetData()) + frameSize }

// miss counts a dropped event for the next gap of its topic.
func (a *App) miss(e *starlingv1.Event) {
	a.svc.countMany("dropped", "event_queue_full", batch.Messages(e.GetCount()))
	if e.GetGap() == 0 {
		a.svc.rates.add(e.GetTopic(), rateDropped, batch.Messages(e.GetCount()))
	}
	if a.missed[e.GetTopic()] == 0 {
		a.overflows = append(a.overflows, overflow{e.GetTopic(), a.taken + uint64(len(a.events))})
		a.inbox.wake()
	}
	a.missed[e.GetTopic()] = gapOf(uint64(a.missed[e.GetTopic()]) + uint64(max(e.GetGap(), e.GetCount(), 1)))
}

// makeRoom keeps the events of all applications within a quarter of Config.Memory. Otherwise a few applications that do not read
// theirs would use the memory for all calls. It drops the latest events of the applications with the longest queues, and returns
// false if a is one of them.
func (s *Service) makeRoom(a *App, size int) bool {
	share := int(s.cfg.Memory.Max() / 4)
	for share > 0 && s.eventBytes > 0 && s.eventBytes+size > share {
		longest := slices.MaxFunc(s.apps, func(b, c *App) int { return cmp.Compare(b.eventBytes, c.eventBytes) })
		if longest.eventBytes <= a.eventBytes {
			return false
		}
		longest.dropLastEvent()
	}
	return true
}

func (a *App) dropLastEvent() {
	s, last := a.svc, len(a.events)-1
	e := a.events[last]
	a.events[last] = nil
	a.events = a.events[:last]
	a.eventBytes -= eventSize(e)
	s.eventBytes -= eventSize(e)
	a.memory.Give(eventSize(e))
	a.miss(e)
	if c := a.confirms[e.GetId()]; c != nil {
		delete(a.confirms, e.GetId())
		s.confirmed(c, queueFull(a))
	}
}

func queueFull(a *App) protocol.Result {
	return notExecuted(protocol.Overloaded, "the queue of the application "+a.name+" is full")
}

func gapOf(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

// nextEvent returns the oldest event if the application has confirmed enough of the earlier ones, and otherwise nil.
func (a *App) nextEvent() *starlingv1.Event {
	if a.registering > 0 {
		return nil
	}
	e := a.takeEvent()
	if e == nil {
		return nil
	}
	a.covered = 0
	if topics := a.topics[protocol.TopicStream(e.GetTopic())]; topics[e.GetTopic()] {
		topics[e.GetTopic()], e.EarlierUnknown = false, true
	}
	return e
}

// takeEvent returns the oldest event of the queue, or the gap for messages that did not fit into it.
func (a *App) takeEvent() *starlingv1.Event {
	if len(a.overflows) > 0 && (len(a.events) == 0 || a.overflows[0].due <= a.taken) {
		topic := a.overflows[0].topic
		gap := &starlingv1.Event{Topic: topic, Gap: a.missed[topic], Reason: "the application's event queue was full"}
		delete(a.missed, topic)
		if a.overflows = a.overflows[1:]; len(a.overflows) == 0 {
			a.overflows = nil
		}
		return gap
	}
	if len(a.events) == 0 {
		return nil
	}
	queued := a.events[0]
	data, unpack := queued.GetPayload().GetData(), queued.GetCount() > 0 && !a.eventBatches
	if unpack {
		data, _, _ = batch.Cut(data)
	}
	if a.unacknowledged > a.slack && a.unacknowledged+len(data) > a.window {
		return nil
	}
	e, freed := queued, eventSize(queued)
	if unpack {
		e = cutEvent(queued)
	}
	if unpack && queued.GetCount() > 0 {
		freed -= eventSize(queued)
	} else {
		a.taken++
		a.events[0] = nil
		if a.events = a.events[1:]; len(a.events) == 0 {
			a.events = nil
		}
	}
	a.eventBytes -= freed
	a.svc.eventBytes -= freed
	a.handed += freed
	a.unacknowledged += len(data)
	a.unprocessed += min(len(data), 1) // there is no credit for an empty one
	return e
}

// Acknowledge allows more events after the application has processed some. bytes is the size of their payloads.
func (a *App) Acknowledge(bytes int) {
	a.svc.mu.Lock()
	defer a.svc.mu.Unlock()
	before, left := a.eventBacklog(), max(0, a.unacknowledged-max(bytes, 0))
	a.unprocessed, a.unacknowledged = int(int64(a.unprocessed)*int64(left)/int64(max(a.unacknowledged, 1))), left
	a.notify(&a.eventLoad, a.eventLoad.Processed(before-a.eventBacklog(), a.eventBacklog()))
	if len(a.events) > 0 || len(a.missed) > 0 {
		a.inbox.wake()
	}
}
