package backlog

import (
	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// SlackMax limits the bytes of processed events for which an application needs to send no Credit, and slackMessages
	// their number. A frame for each event would cost as much as the event.
	SlackMax, slackMessages = 4 << 10, 64
	// topicsPerWindow is the number of slow topics that can fill the window of an application with Config.Isolates.
	topicsPerWindow = 4
)

// receipt stands for events that an application has received and not confirmed.
type receipt struct {
	bytes  int // in the backlog
	credit int // that it returns for them: messages with Config.Isolates, and otherwise bytes of payloads
}

// Next returns the oldest event for which the application has credit, or nil. Its payload counts in Config.Memory
// until the caller calls Written.
func (q *Queue) Next() *starlingv1.Event {
	if reason := q.gapForAll; reason != "" {
		q.gapForAll, q.covered = "", 0
		return &starlingv1.Event{Gap: 1, Reason: reason}
	}
	for len(q.turns) > 0 {
		b := q.turns[0]
		hasCredit := len(b.events) > 0 && b.passed == 0 && q.hasCredit(b)
		if hasCredit && b.events[0].GetCount() > 1 && q.needsSingles(b.events[0].Event) {
			return q.handOut(b) // the turn lasts for the whole batch
		}
		q.turns = withoutFirst(q.turns)
		if hasCredit {
			return q.handOut(b)
		}
		b.passed = min(b.passed+1, len(b.events))
	}
	return nil
}

// withoutFirst releases the memory of an empty list.
func withoutFirst[T any](list []T) []T {
	if len(list) == 1 {
		return nil
	}
	clear(list[:1])
	return list[1:]
}

// hasCredit reports whether the application has confirmed enough to get the next event of a backlog.
func (q *Queue) hasCredit(b *backlog) bool {
	e, window, slack := b.events[0].Event, q.cfg.Window, q.cfg.Slack
	data := e.GetPayload().GetData()
	if q.needsSingles(e) {
		data, _, _ = batch.Cut(data)
	}
	if !q.cfg.Isolates {
		return e.GetGap() > 0 || b.handed.credit <= slack || b.handed.credit+len(data) <= window
	}
	fits := b.handed.bytes+len(data) <= window/topicsPerWindow && q.unconfirmed+len(data) <= window
	mayKeepCredit := b.handed.bytes <= slack+slackMessages*flow.MessageSize && b.handed.credit <= slackMessages
	return e.GetGap() > 0 || fits || mayKeepCredit
}

// handOut removes the next event from a backlog, or the next message if the application accepts no batches.
func (q *Queue) handOut(b *backlog) *starlingv1.Event {
	queued := b.events[0]
	e, freed := queued.Event, queued.size()
	if q.needsSingles(e) {
		e = cutEvent(e)
	}
	if p := queued.Shared; p != nil {
		p.writing++
		q.writing = append(q.writing, p)
	}
	if e != queued.Event && queued.GetCount() > 0 {
		freed -= queued.size()
	} else {
		b.events = withoutFirst(b.events)
		q.release(queued)
	}
	q.count(b, -freed)
	q.covered = 0
	if q.missed[e.GetTopic()] == e {
		delete(q.missed, e.GetTopic())
	}
	if e.GetGap() == 0 {
		r := receipt{freed, q.creditFor(e)}
		b.receipts, b.handed = append(b.receipts, r), receipt{b.handed.bytes + r.bytes, b.handed.credit + r.credit}
		q.unconfirmed += r.bytes
	}
	q.settle(b, 0)
	return e
}

// needsSingles reports whether an event is a batch that the application does not accept.
func (q *Queue) needsSingles(e *starlingv1.Event) bool {
	return e.GetCount() > 0 && (!q.cfg.Batches || e.GetOwnMetadata() && !q.cfg.OwnMetadata)
}

// cutEvent removes the first message from an event that is a batch, and returns it.
func cutEvent(e *starlingv1.Event) *starlingv1.Event {
	first, rest, _ := batch.Cut(e.GetPayload().GetData())
	e.Payload.Body, e.Count = &starlingv1.Payload_Data{Data: rest}, e.GetCount()-1
	metadata := e.GetMetadata()
	if e.GetOwnMetadata() {
		metadata, first = batch.CutPairs(first)
	}
	return &starlingv1.Event{
		Topic: e.GetTopic(), OriginId: e.GetOriginId(), Origin: e.GetOrigin(), Metadata: metadata,
		Payload: &starlingv1.Payload{
			ContentType: e.GetPayload().GetContentType(), Body: &starlingv1.Payload_Data{Data: first},
		},
	}
}

func (q *Queue) creditFor(e *starlingv1.Event) int {
	if q.cfg.Isolates {
		return batch.Messages(e.GetCount())
	}
	return len(e.GetPayload().GetData())
}

// settle removes the receipts for which the application has returned credit, and those that need none.
func (q *Queue) settle(b *backlog, credit int) {
	var done receipt
	for len(b.receipts) > 0 {
		first := &b.receipts[0]
		if left := credit - done.credit; first.credit > left { // the credit covers only a part of a batch
			part := receipt{int(int64(first.bytes) * int64(left) / int64(first.credit)), left}
			*first = receipt{first.bytes - part.bytes, first.credit - left}
			done = receipt{done.bytes + part.bytes, credit}
			break
		}
		b.receipts, done = b.receipts[1:], receipt{done.bytes + first.bytes, done.credit + first.credit}
	}
	b.handed = receipt{b.handed.bytes - done.bytes, b.handed.credit - done.credit}
	q.unconfirmed -= done.bytes
	if done.bytes > 0 {
		q.notify(q.Load.Processed(&b.Account, done.bytes))
	}
	for ; b.passed > 0 && done.credit > 0; b.passed-- {
		q.turns = append(q.turns, b)
		q.host.Wake()
	}
	if len(b.receipts) == 0 {
		b.receipts = nil
	}
	if q.cfg.Isolates && b.receipts == nil && len(b.events) == 0 {
		q.closeBacklog(b)
	}
}

// Credit handles what the application has processed.
func (q *Queue) Credit(f *starlingv1.Credit) {
	if b := q.backlogs[""]; b != nil {
		q.settle(b, int(f.GetEventBytes()))
	}
	for _, t := range f.GetTopics() {
		switch b := q.backlogs[t.GetTopic()]; {
		case b == nil || !q.cfg.Isolates:
		case t.GetMessages() == 0: // it works on the messages of an earlier session
			q.notify(q.Load.Processed(&b.Account, 0))
		default:
			q.settle(b, int(t.GetMessages()))
		}
	}
}

// Acknowledge returns the credit for an event on behalf of the application.
func (q *Queue) Acknowledge(e *starlingv1.Event) {
	if e.GetGap() == 0 {
		credit := &starlingv1.TopicCredit{Topic: e.GetTopic(), Messages: uint32(q.creditFor(e))}
		q.Credit(&starlingv1.Credit{EventBytes: credit.GetMessages(), Topics: []*starlingv1.TopicCredit{credit}})
	}
}
