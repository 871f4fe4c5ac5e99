package backlog

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/rpc/delivery"
	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// SharedProgress is what an application must process within flow.Patience if its topics or methods share a backlog,
	// in bytes. With less, one of them would stall the others, so its senders are no longer slowed down.
	SharedProgress = 32 << 10
	// WaitingFactor multiplies the limit of a queue for messages that must not be lost, see flow.Load.
	WaitingFactor = 3
)

// Config describes an application.
type Config struct {
	Application string // for people
	// Limit is the size of the queue in bytes. Subscriptions that wait can have WaitingFactor times as much.
	Limit int
	// Window is the number of bytes that the application receives before it must return credit.
	Window int
	// Slack is the number of unconfirmed bytes that never delay an event.
	Slack int
	// Isolates gives each topic a backlog of its own, so that a slow one delays, slows down and loses only its own
	// messages. Otherwise all topics share one.
	Isolates bool
	// Batches means that the application accepts them, and OwnMetadata also those with metadata for each message.
	Batches, OwnMetadata bool
	Memory               Memory
}

// Setting is what a subscription does while it is slower than its publishers.
type Setting struct {
	Skips bool // it never slows them down
	// Patience is the time that it may need for one message without counting as hanging. 0 selects flow.Patience.
	Patience time.Duration
}

// Host connects a Queue with its application and with the publishers. Its methods must not add events.
type Host interface {
	// Setting returns that of the subscription to a topic.
	Setting(topic string) Setting
	// Queued and Notify call the methods of delivery.Machine.
	Queued(*delivery.Queue, *flow.Account, flow.Source, int)
	Notify(*delivery.Queue, []flow.Notice)
	// Wake is called when Next may have an event.
	Wake()
	// Removed is called for each event that Next will not return.
	Removed(*starlingv1.Event, Why)
}

// Why is the reason why an event does not reach its application.
type Why uint8

// The reasons.
const (
	Full         Why = iota // the queue or the memory has no room
	Hangs                   // the same, and the publishers did not wait because the subscription counts as hanging
	Unsubscribed            // the application no longer has the topic
)

// Queue has the events of one application.
type Queue struct {
	// Load is the part that package delivery knows.
	Load delivery.Queue

	cfg  Config
	host Host
	pool *Pool

	backlogs    map[string]*backlog // by topic; the one that all topics share has an empty name
	turns       []*backlog          // one for each event, so that they keep their order while there is credit
	events      int                 // in them
	bytes       int
	writing     []*Payload // see Written
	unconfirmed int        // bytes of the events that the application has received and not confirmed
	// parts is its part of the bytes of the Pool. The subscribers of a message share it.
	parts int

	missed    map[string]*starlingv1.Event // the queued gap that counts the dropped messages of a topic
	gapForAll string                       // the reason of a gap for all topics that is the next event
	covered   delivery.Streams             // the end of the queue has a gap for each topic of these streams
}

// backlog has the events that an application has not processed.
type backlog struct {
	flow.Account

	topic  string  // empty if it is shared
	events []Event // that the application has not received
	bytes  int     // of these
	passed int     // turns that it has not used, because it had no credit

	receipts []receipt // of the events that the application has received, the oldest first
	handed   receipt   // their sum
}

// Open adds the queue of an application.
func (p *Pool) Open(cfg Config, host Host) *Queue {
	q := &Queue{cfg: cfg, host: host, pool: p, backlogs: map[string]*backlog{}, missed: map[string]*starlingv1.Event{}}
	q.Load.Limit, q.Load.Application, q.Load.IsMemoryShort = cfg.Limit, cfg.Application, p.isShort
	q.Load.MarkMax = q.markMax
	if !cfg.Isolates {
		q.backlogs[""] = &backlog{ProgressMin: SharedProgress}
	}
	p.queues = append(p.queues, q)
	return q
}

// Close discards all events, and releases the publishers.
func (q *Queue) Close() {
	q.pool.queues = slices.DeleteFunc(q.pool.queues, func(other *Queue) bool { return other == q })
	for _, topic := range slices.Sorted(maps.Keys(q.backlogs)) {
		q.closeBacklog(q.backlogs[topic])
	}
	q.turns, q.gapForAll = nil, ""
	q.Written()
}

// Bytes returns the size of the events that the application has not received.
func (q *Queue) Bytes() int { return q.bytes }

// Parts returns the application's part of Pool.Bytes, without what each event costs in addition to its payload.
func (q *Queue) Parts() int { return q.parts }

// HasEvents reports whether Next may have an event.
func (q *Queue) HasEvents() bool { return len(q.turns) > 0 || q.gapForAll != "" }

// HasEventsOf reports whether the application has yet to receive events of a topic, or of the backlog that it shares.
func (q *Queue) HasEventsOf(topic string) bool {
	b := cmp.Or(q.backlogs[topic], q.backlogs[""])
	return b != nil && len(b.events) > 0
}

// Subscribed is called when a topic was added or has a new setting. In a shared backlog, that applies to all topics.
func (q *Queue) Subscribed(topic string, isNew bool) {
	if isNew {
		q.covered = 0
	}
	if !q.cfg.Isolates {
		q.configure(q.backlogs[""], topic)
	} else if b := q.backlogs[topic]; b != nil {
		q.configure(b, topic)
	}
}

// Unsubscribed discards the events of a topic, unless they are in a shared backlog.
func (q *Queue) Unsubscribed(topic string) {
	if b := q.backlogs[topic]; b != nil {
		q.closeBacklog(b)
	}
}

func (q *Queue) configure(b *backlog, topic string) {
	setting := q.host.Setting(topic)
	b.Patience, b.ProgressMin = setting.Patience, 0
	if !q.cfg.Isolates && setting.Patience == 0 {
		b.ProgressMin = SharedProgress
	}
	q.notify(q.Load.SetSkips(&b.Account, setting.Skips))
}

func (q *Queue) notify(notices []flow.Notice) {
	if len(notices) > 0 {
		q.host.Notify(&q.Load, notices)
	}
}

// backlogOf returns the backlog for the events of a topic, or adds it.
func (q *Queue) backlogOf(topic string) *backlog {
	if !q.cfg.Isolates {
		return q.backlogs[""]
	}
	b := q.backlogs[topic]
	if b == nil {
		b = &backlog{topic: topic}
		q.backlogs[topic] = b
		q.configure(b, topic)
	}
	return b
}

// Add queues an event. It returns false if the event was dropped. A gap then reports the loss.
func (q *Queue) Add(e Event, from peer.ID) bool {
	b, size := q.backlogOf(e.GetTopic()), e.size()
	if e.GetGap() == 0 {
		q.covered = 0
	}
	if q.continuesGap(b, e) || q.isFull(b, size) || !q.makeRoom(b, e.cost()) || !q.takeMemory(e) {
		q.miss(b, e.Event)
		return false
	}
	delete(q.missed, e.GetTopic())
	q.push(b, e)
	if e.GetGap() == 0 {
		q.host.Queued(&q.Load, &b.Account, flow.Source{Node: from, Address: e.GetTopic()}, size)
	}
	return true
}

// continuesGap reports whether an event is dropped because the previous one of its topic was. Otherwise each free place
// would cause another gap. A subscription that waits, and no longer hangs, takes messages again while it has room for a
// further burst. Only messages that it takes slow down their publishers.
func (q *Queue) continuesGap(b *backlog, e Event) bool {
	hasRecovered := b.IsWaitedFor() && q.bytes < (WaitingFactor-1)*q.cfg.Limit
	return q.missed[e.GetTopic()] != nil && (!hasRecovered || e.GetGap() > 0)
}

// AddGap queues an event that reports lost messages. A gap without an origin stands for all senders, so it is not
// repeated while it is the last event that waits.
func (q *Queue) AddGap(e *starlingv1.Event) {
	if waiting := q.backlogOf(e.GetTopic()).events; len(waiting) > 0 && e.GetOriginId() == "" {
		last := waiting[len(waiting)-1]
		if last.GetGap() > 0 && last.GetOriginId() == "" && last.GetTopic() == e.GetTopic() {
			return
		}
	}
	q.Add(Event{Event: e}, peer.ID{})
}

// Cover notes that each topic of some streams is about to get a gap of unknown size. It returns the streams for which
// the end of the queue has no such gap yet.
func (q *Queue) Cover(streams delivery.Streams) delivery.Streams {
	uncovered := streams &^ q.covered
	q.covered |= streams
	return uncovered
}

// MissAll reports that messages of any topic may have been missed. The cost does not depend on the number of topics.
func (q *Queue) MissAll(reason string) {
	q.gapForAll = reason
	for _, topic := range slices.Sorted(maps.Keys(q.backlogs)) {
		if b := q.backlogs[topic]; b != nil && len(b.events) > 0 { // the gap for all topics overtakes these
			q.AddGap(&starlingv1.Event{Topic: topic, Gap: 1, Reason: reason})
		}
	}
	q.host.Wake()
}

// BeginWithGap makes a gap for all topics the next event of a queue from which the application has received none.
func (q *Queue) BeginWithGap(reason string) { q.gapForAll = reason }

// isFull reports whether an event exceeds the limit of the application. Each backlog can always have its share of it.
func (q *Queue) isFull(b *backlog, size int) bool {
	limit := q.cfg.Limit
	if b.IsWaitedFor() {
		limit *= WaitingFactor
	}
	return b.bytes > 0 && q.bytes+size > limit && b.bytes+size > limit/len(q.backlogs)
}

func (q *Queue) push(b *backlog, e Event) {
	q.retain(e)
	b.events, q.turns = append(b.events, e), append(q.turns, b)
	q.count(b, e.size())
	q.host.Wake()
}

func (q *Queue) count(b *backlog, bytes int) {
	b.bytes += bytes
	q.bytes += bytes
}

// miss counts a dropped event in a gap. See continuesGap for the further messages of the topic.
func (q *Queue) miss(b *backlog, e *starlingv1.Event) {
	gap := q.missed[e.GetTopic()]
	if gap == nil {
		gap = &starlingv1.Event{Topic: e.GetTopic(), Reason: "the application's event queue was full"}
		q.missed[e.GetTopic()] = gap
		q.cfg.Memory.Add(eventBytes)
		q.push(b, Event{Event: gap})
	}
	gap.Gap = uint32(min(uint64(gap.GetGap())+uint64(max(e.GetGap(), e.GetCount(), 1)), math.MaxUint32))
	if b.Hangs() {
		q.host.Removed(e, Hangs)
	} else {
		q.host.Removed(e, Full)
	}
}

// discard releases an event that has left its backlog without reaching the application.
func (q *Queue) discard(b *backlog, e Event) {
	q.count(b, -e.size())
	q.release(e)
	if e.GetGap() == 0 {
		q.notify(q.Load.Remove(&b.Account, e.size()))
	}
}

// closeBacklog discards the events of a backlog, and releases its publishers.
func (q *Queue) closeBacklog(b *backlog) {
	events := b.events
	b.events = nil
	delete(q.backlogs, b.topic)
	delete(q.missed, b.topic)
	q.unconfirmed -= b.handed.bytes
	q.notify(q.Load.SetSkips(&b.Account, true))
	for _, e := range events {
		q.discard(b, e)
		q.host.Removed(e.Event, Unsubscribed)
	}
}
