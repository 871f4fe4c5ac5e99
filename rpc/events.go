package rpc

import (
	"math"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The events of an application wait in backlogs. With Hello.isolation, each topic has its own, so that a slow one delays,
// slows down and loses only its own messages. Otherwise all topics share one. credit.go hands the events out.

// backlog has the events that an application has not processed.
type backlog struct {
	flow.Account

	topic  string        // empty if it is shared
	events []queuedEvent // that the application has not received
	bytes  int           // of these
	passed int           // turns that it has not used, because it had no credit

	receipts []receipt // of the events that the application has received, the oldest first
	handed   receipt   // their sum
}

const (
	// sharedProgress is what an application must process within flow.Patience if its topics or methods share a backlog, in
	// bytes. With less, one of them would stall the others, so its senders are no longer slowed down.
	sharedProgress = 32 << 10
	// waitingFactor multiplies the limit of a queue for messages that must not be lost, see flow.Load.
	waitingFactor = 3
)

// backlogOf returns the backlog for the events of a topic, or adds it.
func (a *App) backlogOf(topic string) *backlog {
	if !a.isolates {
		return a.backlogs[""]
	}
	b := a.backlogs[topic]
	if b == nil {
		b = &backlog{topic: topic}
		a.backlogs[topic] = b
		a.eventLoad.SetSkips(&b.Account, a.topics.of(topic)[topic].skips)
	}
	return b
}

// addEvent queues an event. It returns false if the event was dropped. A gap then reports the loss.
func (a *App) addEvent(e queuedEvent, from peer.ID) bool {
	s, b, size := a.svc, a.backlogOf(e.GetTopic()), eventSize(e)
	if e.GetGap() == 0 {
		a.covered = 0
		s.rates.add(e.GetTopic(), rateReceived, batch.Messages(e.GetCount()))
	}
	if a.continuesGap(b, e) || a.isFull(b, size) || !a.makeRoom(b, e.cost()) || !a.memory.Take(e.cost()) {
		a.miss(b, e.Event)
		return false
	}
	delete(a.missed, e.GetTopic())
	a.push(b, e)
	if e.GetGap() == 0 {
		s.courier.machine.Queued(time.Now(), &a.eventLoad, &b.Account, flow.Source{Node: from, Address: e.GetTopic()}, size)
	}
	return true
}

// continuesGap reports whether an event is dropped because the previous one of its topic was. Otherwise each free place
// would cause another gap. A subscription that waits, and no longer hangs, takes messages again while it has room for a
// further burst. Only messages that it takes slow down their publishers.
func (a *App) continuesGap(b *backlog, e queuedEvent) bool {
	hasRecovered := b.IsWaitedFor() && a.eventBytes < (waitingFactor-1)*a.svc.cfg.EventBytes
	return a.missed[e.GetTopic()] != nil && (!hasRecovered || e.GetGap() > 0)
}

// addGap queues an event that reports lost messages. A gap without an origin stands for all senders, so it is not
// repeated while it is the last event that waits.
func (a *App) addGap(e *starlingv1.Event) {
	if waiting := a.backlogOf(e.GetTopic()).events; len(waiting) > 0 && e.GetOriginId() == "" {
		last := waiting[len(waiting)-1]
		if last.GetGap() > 0 && last.GetOriginId() == "" && last.GetTopic() == e.GetTopic() {
			return
		}
	}
	a.addEvent(queuedEvent{Event: e}, peer.ID{})
}

// isFull reports whether an event exceeds the limit of the application. Each backlog can always have its share of it.
func (a *App) isFull(b *backlog, size int) bool {
	limit := a.svc.cfg.EventBytes
	if b.IsWaitedFor() {
		limit *= waitingFactor
	}
	return b.bytes > 0 && a.eventBytes+size > limit && b.bytes+size > limit/len(a.backlogs)
}

func (a *App) push(b *backlog, e queuedEvent) {
	a.retainEvent(e)
	b.events, a.turns = append(b.events, e), append(a.turns, b)
	a.countEvent(b, eventSize(e))
	a.inbox.wake()
}

func (a *App) countEvent(b *backlog, bytes int) {
	b.bytes += bytes
	a.eventBytes += bytes
}

func eventSize(e queuedEvent) int { return len(e.GetPayload().GetData()) + frameSize }

// miss counts a dropped event in a gap. See continuesGap for the further messages of the topic.
func (a *App) miss(b *backlog, e *starlingv1.Event) {
	a.svc.countMany("dropped", "event_queue_full", batch.Messages(e.GetCount()))
	if e.GetGap() == 0 {
		a.svc.rates.add(e.GetTopic(), rateDropped, batch.Messages(e.GetCount()))
	}
	gap := a.missed[e.GetTopic()]
	if gap == nil {
		gap = &starlingv1.Event{Topic: e.GetTopic(), Reason: "the application's event queue was full"}
		a.missed[e.GetTopic()] = gap
		a.memory.Add(frameSize)
		a.push(b, queuedEvent{Event: gap})
	}
	gap.Gap = gapOf(uint64(gap.GetGap()) + uint64(max(e.GetGap(), e.GetCount(), 1)))
}

// discard releases an event that has left its backlog without reaching the application.
func (a *App) discard(b *backlog, e queuedEvent, why protocol.Result) {
	a.countEvent(b, -eventSize(e))
	a.releaseEvent(e)
	if e.GetGap() == 0 {
		a.notify(&a.eventLoad, a.eventLoad.Remove(&b.Account, eventSize(e)))
	}
	if c := a.confirms[e.GetId()]; c != nil {
		delete(a.confirms, e.GetId())
		a.confirmed(c, why)
	}
}

// closeBacklog discards the events of a backlog, and releases its publishers.
func (a *App) closeBacklog(b *backlog) {
	events := b.events
	b.events = nil
	delete(a.backlogs, b.topic)
	delete(a.missed, b.topic)
	a.unconfirmed -= b.handed.bytes
	a.notify(&a.eventLoad, a.eventLoad.SetSkips(&b.Account, true))
	for _, e := range events {
		a.discard(b, e, notExecuted(protocol.NoHandler, "the application "+a.name+" no longer subscribes to "+e.GetTopic()))
	}
}

// missAll reports that messages of any topic may have been missed. The cost does not depend on the number of topics.
func (a *App) missAll(reason string) {
	a.gapForAll = reason
	for topic, b := range a.backlogs {
		if len(b.events) > 0 { // the gap for all topics overtakes these
			a.addGap(&starlingv1.Event{Topic: topic, Gap: 1, Reason: reason})
		}
	}
	a.inbox.wake()
}

func queueFull(a *App) protocol.Result {
	return notExecuted(protocol.Overloaded, "the queue of the application "+a.name+" is full")
}

func gapOf(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }
