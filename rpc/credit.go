package rpc

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/rpc/delivery"
	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// slackMax limits the bytes of processed events for which an application needs to send no Credit, and slackMessages
	// their number. A frame for each event would cost as much as the event.
	slackMax, slackMessages = 4 << 10, 64
	// topicsPerWindow is the number of slow topics that can fill the window of an application with Hello.isolation.
	topicsPerWindow = 4
)

// receipt stands for events that an application has received and not confirmed.
type receipt struct {
	bytes  int // in the backlog
	credit int // that it returns for them: messages with Hello.isolation, and otherwise bytes of payloads
}

// nextEvent returns the oldest event for which the application has credit, or nil.
func (a *App) nextEvent() *starlingv1.Event {
	if a.registering > 0 || a.isResuming {
		return nil
	}
	if reason := a.gapForAll; reason != "" {
		a.gapForAll, a.covered = "", 0
		return &starlingv1.Event{Gap: 1, Reason: reason}
	}
	for len(a.turns) > 0 {
		b := a.turns[0]
		hasCredit := len(b.events) > 0 && b.passed == 0 && a.hasCredit(b)
		if hasCredit && b.events[0].GetCount() > 1 && a.needsSingles(b.events[0].Event) {
			return a.handOut(b) // the turn lasts for the whole batch
		}
		a.turns = without(a.turns, b)
		if hasCredit {
			return a.handOut(b)
		}
		b.passed = min(b.passed+1, len(b.events))
	}
	return nil
}

// hasCredit reports whether the application has confirmed enough to get the next event of a backlog.
func (a *App) hasCredit(b *backlog) bool {
	e := b.events[0].Event
	data := e.GetPayload().GetData()
	if a.needsSingles(e) {
		data, _, _ = batch.Cut(data)
	}
	if !a.isolates {
		return e.GetGap() > 0 || b.handed.credit <= a.slack || b.handed.credit+len(data) <= a.window
	}
	fits := b.handed.bytes+len(data) <= a.window/topicsPerWindow && a.unconfirmed+len(data) <= a.window
	return e.GetGap() > 0 || fits || b.handed.bytes <= a.slack+slackMessages*frameSize && b.handed.credit <= slackMessages
}

// handOut removes the next event from a backlog, or the next message if the application accepts no batches.
func (a *App) handOut(b *backlog) *starlingv1.Event {
	queued := b.events[0]
	e, freed := queued.Event, eventSize(queued)
	if a.needsSingles(e) {
		e = cutEvent(e)
	}
	if e != queued.Event && queued.GetCount() > 0 {
		freed -= eventSize(queued)
	} else {
		b.events = without(b.events, queued)
		a.releaseEvent(queued)
	}
	a.countEvent(b, -freed)
	a.memory.Add(freed) // until it is written
	a.handed, a.covered = a.handed+freed, 0
	topic := e.GetTopic()
	if topics := a.topics.of(topic); topics[topic].isNew {
		topics[topic], e.EarlierUnknown = subscription{skips: topics[topic].skips}, true
	}
	if a.missed[topic] == e {
		delete(a.missed, topic)
	}
	if e.GetGap() == 0 {
		r := receipt{freed, a.creditFor(e)}
		b.receipts, b.handed = append(b.receipts, r), receipt{b.handed.bytes + r.bytes, b.handed.credit + r.credit}
		a.unconfirmed += r.bytes
	}
	a.settle(b, 0)
	return e
}

func (a *App) creditFor(e *starlingv1.Event) int {
	if a.isolates {
		return batch.Messages(e.GetCount())
	}
	return len(e.GetPayload().GetData())
}

// settle removes the receipts for which the application has returned credit, and those that need none.
func (a *App) settle(b *backlog, credit int) {
	var done receipt
	for len(b.receipts) > 0 {
		first := &b.receipts[0]
		if left := credit - done.credit; first.credit > left {
			part := receipt{int(int64(first.bytes) * int64(left) / int64(first.credit)), left}
			*first, done = receipt{first.bytes - part.bytes, first.credit - left}, receipt{done.bytes + part.bytes, credit}
			break
		}
		b.receipts, done = b.receipts[1:], receipt{done.bytes + first.bytes, done.credit + first.credit}
	}
	b.handed, a.unconfirmed = receipt{b.handed.bytes - done.bytes, b.handed.credit - done.credit}, a.unconfirmed-done.bytes
	if done.bytes > 0 {
		a.notify(&a.eventLoad, a.eventLoad.Processed(&b.Account, done.bytes))
	}
	for ; b.passed > 0 && done.credit > 0; b.passed-- {
		a.turns = append(a.turns, b)
		a.inbox.wake()
	}
	if len(b.receipts) == 0 {
		b.receipts = nil
	}
	if a.isolates && b.receipts == nil && len(b.events) == 0 {
		a.closeBacklog(b)
	}
}

// addCredit handles the frame Credit.
func (a *App) addCredit(f *starlingv1.Credit) {
	a.svc.mu.Lock()
	defer a.svc.mu.Unlock()
	if b := a.backlogs[""]; b != nil {
		a.settle(b, int(f.GetEventBytes()))
	}
	for _, t := range f.GetTopics() {
		switch b := a.backlogs[t.GetTopic()]; {
		case b == nil || !a.isolates:
		case t.GetMessages() == 0: // it works on the messages of an earlier session
			a.notify(&a.eventLoad, a.eventLoad.Processed(&b.Account, 0))
		default:
			a.settle(b, int(t.GetMessages()))
		}
	}
}

// Acknowledge returns the credit for an event on behalf of the application.
func (a *App) Acknowledge(e *starlingv1.Event) {
	if e.GetGap() == 0 {
		credit := uint32(a.creditFor(e))
		a.addCredit(&starlingv1.Credit{EventBytes: credit, Topics: []*starlingv1.TopicCredit{{Topic: e.GetTopic(), Messages: credit}}})
	}
}

// notify sends the notices of a queue to their sources.
func (a *App) notify(q *delivery.Queue, notices []flow.Notice) {
	if len(notices) > 0 {
		a.svc.courier.machine.Notify(time.Now(), q, notices)
		a.svc.courier.run()
	}
}
