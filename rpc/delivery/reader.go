package delivery

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// reading has the routes that this node knows as a receiver. route.go explains the protocol.
type reading struct {
	readers   map[routeKey]*reader
	readersOf map[string][]*reader // by topic
	readersAt time.Time            // when to look at their times
	tickets   map[uint64]int       // the number of joins that a subscription still waits for
}

type routeKey struct {
	from peer.ID
	id   uint64
}

// reader follows one route. Each node has one, also without a subscriber, so that it knows which route to join later.
type reader struct {
	routeKey

	topic   string
	heardAt time.Time
	isOpen  bool   // a checkpoint has arrived
	epoch   uint64 // of the last checkpoint; 0 before the first one, and after lost broadcasts
	next    uint64 // the number of the next message
	settled uint64
	early   []*earlyMessage // ascending
	// repeatsFrom is the first number that no earlier reader of the route can have delivered. A reader ends if its sender
	// is silent, and the sender can repeat messages after that.
	repeatsFrom uint64

	postponed   *checkpoint // a repeated one, which may have overtaken messages
	postponedTo time.Time

	isPromised bool // a subscription is confirmed: each message from next on is delivered, or reported in a gap
	isJoined   bool // the sender sends the messages to this node
	isJoining  bool
	hasArrived bool     // a message has arrived since the last checkpoint
	tickets    []uint64 // of the subscriptions that wait for the join
}

// earlyMessage is a routed message that may have to wait for earlier ones, or for its checkpoint.
type earlyMessage struct {
	epoch, number, settled uint64 // see routed
	request                protocol.Request

	call   protocol.CallID // zero if it was repeated in a broadcast
	room   int             // bytes that it has taken, because no open call limits it
	reader *reader
}

const (
	// readerFor is the time after the last checkpoint at which a reader ends. It is longer than routedTimeout.
	readerFor = 3*checkpointEvery + checkpointEvery/2
	// readersMax limits the readers. With more, a node that subscribes gets gaps instead of messages.
	readersMax = 32_768
)

var messageLate = notExecuted(protocol.TimedOut, "the message waited for earlier ones of its sender")

// readerOf returns a reader, or adds it. It returns nil if there are too many.
func (m *Machine) readerOf(key routeKey, topic string) *reader {
	r := m.readers[key]
	if r == nil && len(m.readers) < readersMax {
		r = &reader{routeKey: key, topic: topic, heardAt: m.now, isPromised: m.host.Subscribes(topic), repeatsFrom: math.MaxUint64}
		m.readers[key], m.readersOf[topic] = r, append(m.readersOf[topic], r)
		if m.readersAt.IsZero() {
			m.readersAt = m.after(checkpointEvery)
		}
	}
	return r
}

func (m *Machine) receiveSurvey(d *protocol.Dispatch, s survey) {
	key := routeKey{d.From.ID, s.route}
	isLate := m.readers[key] != nil // the route has begun without this reply
	r := m.readerOf(key, s.topic)
	if r != nil && !isLate {
		r.isJoined, r.repeatsFrom = r.isPromised, 0
	}
	if m.host.Subscribes(s.topic) {
		m.reply(d.ID, replyYes)
	} else {
		m.reply(d.ID, replyNo)
	}
}

// Subscribe joins the routes of topics that have got a subscriber. It returns 0 if the subscription is in effect, and
// otherwise a ticket for which Subscribed follows. With isResumed, the subscriber also relies on the messages before that.
func (m *Machine) Subscribe(now time.Time, topics []string, isResumed bool) (ticket uint64) {
	m.now = now
	for _, topic := range topics {
		for _, r := range m.readersOf[topic] {
			if !m.host.Subscribes(topic) || r.isPromised && r.isJoined {
				continue
			}
			if ticket == 0 {
				ticket = m.newID()
			}
			m.tickets[ticket]++
			r.isPromised, r.tickets = r.isPromised || isResumed, append(r.tickets, ticket)
			m.join(r)
		}
	}
	return ticket
}

// join asks the sender for the messages. If it does not reply, the next checkpoints lead to gaps and to another attempt.
func (m *Machine) join(r *reader) {
	if !r.isJoining {
		r.isJoining = true
		m.startSignal(join{r.topic, r.id}, []peer.ID{r.from}, flow.Patience)
	}
}

func (m *Machine) joinEnded(key routeKey, result *protocol.CallVerdict) {
	r := m.readers[key]
	if r == nil || !r.isJoining {
		return
	}
	next, isAccepted := decodeJoined(result)
	hasEnded := result.Verdict == replyNo.Outcome
	switch {
	case isAccepted && r.isPromised: // the earlier messages were not sent to this node, so they need a gap
		r.settled = max(r.settled, next)
	case isAccepted:
		r.next = next
	case hasEnded && !r.isPromised: // before the subscription began
		r.next = math.MaxUint64
	}
	if isAccepted {
		r.repeatsFrom = min(r.repeatsFrom, next)
	}
	r.isPromised, r.isJoining, r.isJoined = true, false, isAccepted || hasEnded
	m.advanceReader(r)
	m.returnTickets(r)
}

func (m *Machine) returnTickets(r *reader) {
	for _, ticket := range r.tickets {
		m.tickets[ticket]--
		if m.tickets[ticket] == 0 {
			delete(m.tickets, ticket)
			m.add(Subscribed{ticket})
		}
	}
	r.tickets = nil
}

// receiveRouted handles a message of a route. call is zero if the sender has repeated it in a broadcast.
func (m *Machine) receiveRouted(from peer.ID, call protocol.CallID, message routed) {
	topic := message.request.Method
	r := m.readerOf(routeKey{from, message.route}, topic)
	e := &earlyMessage{
		epoch: message.epoch, number: message.number, settled: message.settled, request: message.request, call: call, reader: r,
	}
	if r == nil || r.topic != topic {
		m.endMessage(e, notExecuted(protocol.Overloaded, "the node knows too many routes"))
		return
	}
	if call != (protocol.CallID{}) {
		m.held[call] = e
	} else {
		if e.number < r.repeatsFrom { // the checkpoint that ends the route leads to a gap
			return
		}
		// The broadcast has the place that the checkpoint of its epoch had, in case that one was lost.
		r.epoch = max(r.epoch, message.epoch)
		if e.number > r.next { // the checkpoint that ends the route follows, so it does not wait long
			bytes := slotSize + len(message.request.Payload)
			if !m.takeRoom(bytes) {
				return
			}
			e.room = bytes
		}
	}
	r.early, r.hasArrived = slices.Insert(r.early, r.indexOf(e.number), e), true
	m.advanceReader(r)
}

// indexOf returns the index of the first early message that has at least a number.
func (r *reader) indexOf(number uint64) int {
	i, _ := slices.BinarySearchFunc(r.early, number, func(e *earlyMessage, n uint64) int { return cmp.Compare(e.number, n) })
	return i
}

// advanceReader delivers the messages that have their turn, and reports those that will not arrive.
func (m *Machine) advanceReader(r *reader) {
	if !r.isJoining && !m.host.Subscribes(r.topic) && len(r.early) > 0 { // the reply removes this node from the route
		r.isPromised, r.isJoined = false, false
		m.endMessages(r, len(r.early), replyNo)
	}
	if !r.isPromised || r.epoch == 0 {
		return
	}
	for _, e := range r.early {
		if e.epoch == r.epoch {
			r.settled = max(r.settled, e.settled)
		}
	}
	n := 0
	for ; n < len(r.early) && r.early[n].epoch <= r.epoch; n++ {
		e := r.early[n]
		if e.number < r.next || e.epoch < r.epoch { // it is a copy, or a gap has taken its place
			continue
		}
		m.skipTo(r, min(r.settled, e.number))
		if e.number > r.next {
			break
		}
		r.next += uint64(messagesOf(&e.request))
		m.meet(m.senderOf(r.from))
		m.deliverWhole(r.from, e.request)
	}
	m.endMessages(r, n, replyYes)
	m.skipTo(r, r.settled)
}

// skipTo reports the messages below a number as lost.
func (m *Machine) skipTo(r *reader, number uint64) {
	if number > r.next {
		m.routedLost(r.from, r.topic, number-r.next)
		r.next = number
	}
}

func (m *Machine) routedLost(from peer.ID, topic string, count uint64) {
	if !m.host.Subscribes(topic) {
		return
	}
	if s := m.sequences[sequenceKey{from, topic}]; s != nil {
		m.flush(s)
	}
	m.reportLost(from, topic, count)
}

// endMessages removes the first n early messages, and ends their calls.
func (m *Machine) endMessages(r *reader, n int, result protocol.Result) {
	for _, e := range r.early[:n] {
		m.endMessage(e, result)
	}
	r.early = slices.Delete(r.early, 0, n)
}

func (m *Machine) endMessage(e *earlyMessage, result protocol.Result) {
	if e.call == (protocol.CallID{}) {
		m.giveRoom(e.room)
		return
	}
	delete(m.held, e.call)
	m.reply(e.call, result)
}

func (e *earlyMessage) cancel(m *Machine) {
	e.reader.early = slices.DeleteFunc(e.reader.early, func(other *earlyMessage) bool { return other == e })
	m.endMessage(e, messageLate)
}

func (m *Machine) receiveCheckpoint(from peer.ID, c checkpoint) {
	m.noteAddress(from, c.topic)
	r := m.readerOf(routeKey{from, c.route}, c.topic)
	switch {
	case r == nil:
		m.routedLost(from, c.topic, 1)
	case c.kind == checkpointRepeated && r.isPromised && r.isJoined && r.epoch == c.epoch && c.settled > r.next:
		// After a pause, a node reads its connections in any order. So the messages get time to arrive.
		r.heardAt = m.now
		if r.postponed == nil {
			r.postponed, r.postponedTo = &c, m.after(flow.Patience)
			m.readersAt = deadline.Earliest(m.readersAt, r.postponedTo)
		}
	default:
		m.applyCheckpoint(r, c)
	}
}

func (m *Machine) applyCheckpoint(r *reader, c checkpoint) {
	isStarved := c.settled > r.next && !r.hasArrived // the sender may have removed this node from the route
	r.heardAt, r.isOpen, r.hasArrived, r.epoch, r.settled = m.now, true, false, c.epoch, max(r.settled, c.settled)
	m.advanceReader(r)
	if !r.isPromised {
		r.next = max(r.next, c.settled)
		m.endMessages(r, r.indexOf(c.settled), replyYes)
	}
	switch {
	case c.kind == checkpointEnded:
		m.endReader(r)
	case r.isPromised && (!r.isJoined || isStarved) && m.host.Subscribes(r.topic):
		m.join(r)
	}
}

func (m *Machine) endReader(r *reader) {
	m.endMessages(r, len(r.early), messageLate)
	m.returnTickets(r) // later messages are broadcast
	delete(m.readers, r.routeKey)
	m.readersOf[r.topic] = slices.DeleteFunc(m.readersOf[r.topic], func(other *reader) bool { return other == r })
	if len(m.readersOf[r.topic]) == 0 {
		delete(m.readersOf, r.topic)
	}
}

// suspendReaders is called after broadcasts were lost. They may have been checkpoints, so messages wait for the next one.
func (m *Machine) suspendReaders(from peer.ID, in Streams) {
	for _, r := range m.readers { // any order: each reader is independent
		if r.from == from && in.Has(r.topic) {
			r.epoch = 0
		}
	}
}

// wakeReaders applies postponed checkpoints, and ends the readers that have had none for a long time.
func (m *Machine) wakeReaders() {
	if !m.isDue(m.readersAt) {
		return
	}
	isSilent := func(r *reader) bool { return m.now.Sub(r.heardAt) >= readerFor }
	byKey := func(a, b *reader) int { return cmp.Or(a.from.Compare(b.from), cmp.Compare(a.id, b.id)) }
	next := checkpointEvery
	for _, r := range sorted(m.readers, func(r *reader) bool { return r.postponed != nil || isSilent(r) }, byKey) {
		switch c := r.postponed; {
		case c == nil:
			m.endReader(r)
			// Its last messages may never have reached this node. A sender that has failed has had its gap.
			if s := m.senderOf(r.from); r.isOpen && !s.isDown && s.finished != AllStreams {
				m.routedLost(r.from, r.topic, 1)
			}
		case m.now.Before(r.postponedTo):
			next = min(next, r.postponedTo.Sub(m.now))
		default:
			r.postponed = nil
			if r.epoch == c.epoch {
				m.applyCheckpoint(r, *c)
			}
		}
	}
	m.readersAt = time.Time{}
	if len(m.readers) > 0 {
		m.readersAt = m.after(next)
	}
}
