package delivery

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// This file carries the questions and holds of package flow between nodes.

// answerWithin is the time after which a node answers that it is behind. The answer shows that it works.
const answerWithin = flow.Patience / 4

// openQuestion waits for broadcasts of its sender.
type openQuestion struct {
	call     protocol.CallID
	wanted   flow.Positions
	answerAt time.Time
}

// ask sends the questions of the window. Equal ones share a call, which the overlay can forward along a tree.
func (m *Machine) ask(questions []flow.Question) {
	for len(questions) > 0 {
		positions := questions[0].Positions
		var to []peer.ID
		var others []flow.Question
		for _, q := range questions {
			if q.Positions == positions && len(to) < protocol.MaxSelectIDs {
				to = append(to, q.To)
			} else {
				others = append(others, q)
			}
		}
		t := m.startSignal(question{positions}, to, flow.Patience)
		t.unanswered, questions = slices.Clone(to), others
	}
}

// questionResult handles the answer of one node.
func (m *Machine) questionResult(t *transfer, v *protocol.CallVerdict) {
	if i := slices.Index(t.unanswered, v.Node); i >= 0 {
		t.unanswered = slices.Delete(t.unanswered, i, i+1)
		m.questionEnded(v.Node, v)
	}
}

func (m *Machine) questionEnded(to peer.ID, result *protocol.CallVerdict) {
	answer := flow.Silent
	switch result.Verdict {
	case replyYes.Outcome:
		answer = flow.Reached
	case replyNo.Outcome:
		answer = flow.Behind
	default:
	}
	busy := 0                     // nodes that broadcast so much that they ask questions
	for _, s := range m.senders { // any order: it only counts
		if m.now.Sub(s.askedAt) < 2*flow.Patience {
			busy++
		}
	}
	m.window.SetSenders(busy)
	m.ask(m.window.Answer(m.now, to, answer))
	m.add(Moved{})
}

func (m *Machine) receiveQuestion(d *protocol.Dispatch, q question) {
	s := m.senderOf(d.From.ID)
	m.answer(s, replyNo)
	s.askedAt = m.now
	if s.received.Covers(&q.positions) || m.senders[s.id] != s {
		m.reply(d.ID, replyYes)
		return
	}
	s.question = &openQuestion{d.ID, q.positions, m.senderTimer(answerWithin)}
}

// answer ends the open question of a sender, if there is one.
func (m *Machine) answer(s *sender, r protocol.Result) {
	if s.question != nil {
		m.reply(s.question.call, r)
		s.question = nil
	}
}

// noteReceived is called when a broadcast has been handled.
func (m *Machine) noteReceived(d *protocol.Deliver) {
	s := m.senderOf(d.ID.Origin)
	s.received[d.ID.Stream] = d.ID.Seq + uint64(messagesOf((*protocol.Request)(&d.Body))) - 1
	if s.question != nil && s.received.Covers(&s.question.wanted) {
		m.answer(s, replyYes)
	}
}

// noteSkipped is called for lost broadcasts. Their numbers are not always known, so the sender does not wait for anything
// that it has asked about.
func (m *Machine) noteSkipped(s *sender, g protocol.Gap) {
	s.received[g.Stream] += g.Count
	m.answer(s, replyYes)
}

// Queue stands for the events or for the one-way requests that an application has not processed.
type Queue struct {
	flow.Load

	Application string             // for people
	Topics      func() flow.Filter // returns the topics of the queue; nil if any address can fill it

	number uint64 // identifies the queue for its senders; 0 until it is needed
	tickAt time.Time
}

// Queued is called when a message has entered a queue.
func (m *Machine) Queued(now time.Time, q *Queue, a *flow.Account, from flow.Source, bytes int) {
	m.now = now
	m.Notify(now, q, q.Add(a, from, bytes))
	if q.Congested() && q.tickAt.IsZero() {
		q.tickAt, m.congested = m.after(flow.TickEvery), append(m.congested, q)
	}
}

// Notify sends the notices that a method of the queue has returned. A notice that is lost is repeated, or its hold expires.
func (m *Machine) Notify(now time.Time, q *Queue, notices []flow.Notice) {
	m.now = now
	for _, n := range notices {
		if member := m.host.Roster().Get(n.Node); member == nil || !member.Entry.HasBatches() {
			continue
		}
		if n.Address == "" && !n.Release && q.Topics != nil && !m.mayLackOwnMeta(n.Node) { // the same version added both
			n.Only = q.Topics()
		}
		if q.number == 0 {
			q.number = m.newID()
		}
		m.startSignal(hold{n, q.number, q.Application}, []peer.ID{n.Node}, flow.Patience)
	}
}

func (m *Machine) receiveHold(d *protocol.Dispatch, h hold) {
	m.holds.Notice(m.now, flow.Holder{Node: d.From.ID, Queue: h.queue, Application: h.application}, h.Notice)
	m.reply(d.ID, replyYes)
	if m.holdsAt.IsZero() {
		m.holdsAt = m.after(flow.Patience)
	}
	m.add(Moved{})
}

func (m *Machine) wakePressure() {
	for _, q := range m.congested {
		if !m.isDue(q.tickAt) {
			continue
		}
		q.tickAt = time.Time{}
		if q.Congested() {
			m.Notify(m.now, q, q.Tick())
			q.tickAt = m.after(flow.TickEvery)
		}
	}
	m.congested = slices.DeleteFunc(m.congested, func(q *Queue) bool { return q.tickAt.IsZero() })
	if m.isDue(m.holdsAt) {
		m.holdsAt = time.Time{}
		hasMore := m.holds.Expire(m.now)
		if hasMore {
			m.holdsAt = m.after(flow.Patience)
		}
	}
}
