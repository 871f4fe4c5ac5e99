package flow

import (
	"math"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Window limits the bytes that this node has broadcast and that a healthy member has not received. After half a window, it asks each
// member whether it has reached the latest sequence numbers. A member has at most one open question.
//
// In a large cluster it asks in rounds. Then the members get equal questions at the same time, which can travel along a
// tree, and the sender needs no connection to each member.
type Window struct {
	self    peer.ID
	members []*member // sorted by ID
	senders int       // see SetSenders
	round   int       // the answers that the next round waits for; always 0 in a small cluster

	sent, published int64 // bytes since the start; the overlay has numbered the published ones
	streams         [protocol.Streams]struct {
		seq uint64
		at  int64 // the value of published after this broadcast
	}

	size       int64
	slowest    *member // of those that the sender waits for; can be nil
	fastest    int64   // the most bytes that another node has confirmed
	askAt      int64   // the value of published at which a question is due
	forgivenAt time.Time
	answeredAt time.Time
}

type member struct {
	id       peer.ID
	has      int64 // bytes that it has received
	asked    int64 // bytes that the open question is about; 0: there is none
	question Positions
	since    time.Time // of the first such question
	repeats  bool      // it was behind, and gets the question again
	inRound  bool      // it counts in Window.round
	lagging  bool      // the sender does not wait for it
	restsTo  time.Time // it gets no question until then
}

// Positions has a sequence number for each stream, or 0.
type Positions [protocol.Streams]uint64

// Covers reports whether no number of p is lower than that of q.
func (p *Positions) Covers(q *Positions) bool {
	for i, seq := range q {
		if p[i] < seq {
			return false
		}
	}
	return true
}

// Question asks a member whether it has received the broadcasts up to some positions. Each one needs exactly one Answer.
type Question struct {
	To        peer.ID
	Positions Positions
}

// Answer is the result of a Question.
type Answer uint8

const (
	Reached Answer = iota + 1 // the member has the broadcasts, or has reported them as lost
	Behind                    // it works, but does not have them yet
	Silent                    // it did not respond within Patience
)

const (
	// behindMax is how long the sender waits for a member that is slower than another one. It is below the default timeout of a message.
	behindMax = 4 * time.Second
	// allBehindMax is the same if no member is faster. Then the network of the sender is slow.
	allBehindMax = 20 * time.Second
	// behindRest and silentRest are the times without questions after the sender has stopped waiting for a member.
	behindRest, silentRest = 10 * time.Second, Patience / 4
	// StalledAfter is the time without an answer after which overdue messages no longer wait for a member.
	StalledAfter = 20 * time.Millisecond
	// roundsFrom is the number of members from which they are asked in rounds.
	roundsFrom = 64
	// forgiveAfter is the time after which broadcasts count as received if they were too few for a question.
	forgiveAfter = time.Second
)

// NewWindow returns the window of a node, without members.
func NewWindow(self peer.ID) *Window {
	return &Window{self: self, size: windowMin, askAt: math.MaxInt64}
}

// SetMembers replaces the members that answer questions. The IDs are sorted. A new member needs only later broadcasts.
func (w *Window) SetMembers(now time.Time, ids []peer.ID) {
	members, round := make([]*member, len(ids)), 0
	old := w.members
	for i, id := range ids {
		for len(old) > 0 && old[0].id != id && old[0].id.Less(id) {
			old = old[1:]
		}
		if len(old) > 0 && old[0].id == id {
			members[i], old = old[0], old[1:]
		} else {
			members[i] = &member{id: id, has: w.published}
		}
		if members[i].inRound {
			round++
		}
	}
	w.members, w.round = members, round
	w.update(now)
}

// SetSenders sets the number of nodes that use their windows now. It applies while this node gets answers. Before that, any member could
// begin a burst at the same time.
func (w *Window) SetSenders(n int) { w.senders = n }

func (w *Window) find(id peer.ID) *member {
	if i, ok := slices.BinarySearchFunc(w.members, id, func(m *member, id peer.ID) int { return m.id.Compare(id) }); ok {
		return w.members[i]
	}
	return nil
}

// WaitsFor returns the member that keeps the next broadcast from being sent, if there is one.
func (w *Window) WaitsFor() (id peer.ID, waits bool) {
	if w.slowest == nil || w.sent-w.slowest.has < w.size {
		return id, false
	}
	return w.slowest.id, true
}

// AdmitsOverdue reports whether an overdue message may pass although the window is closed. It may if the slowest member
// does not answer. Otherwise the window opens in a moment, and many such messages could overflow their receivers.
func (w *Window) AdmitsOverdue(now time.Time) bool {
	m := w.slowest
	return m != nil && m.asked != 0 && now.Sub(m.since) >= StalledAfter && w.sent-m.has < inFlight
}

// Send counts a broadcast that is given to the overlay. Published must follow.
func (w *Window) Send(now time.Time, bytes int) {
	if now.Sub(w.forgivenAt) >= forgiveAfter {
		w.forgivenAt = now
		for _, m := range w.members {
			if m.asked == 0 && !m.lagging {
				m.has = w.published
			}
		}
		w.resize(now)
		w.update(now)
	}
	w.sent += int64(bytes)
}

// Published records the number of a broadcast, and returns the questions that are due. The ID is zero if the overlay has refused it.
func (w *Window) Published(now time.Time, id protocol.MsgID, bytes int) []Question {
	w.published += int64(bytes)
	if id.Seq != 0 {
		w.streams[id.Stream].seq, w.streams[id.Stream].at = id.Seq, w.published
	}
	if w.published < w.askAt {
		return nil
	}
	return w.ask(now)
}

// Answer handles the result of a question, and returns the questions that are due.
func (w *Window) Answer(now time.Time, from peer.ID, a Answer) []Question {
	m := w.find(from)
	if m == nil || m.asked == 0 {
		return w.ask(now) // a round may have waited for a member that is gone
	}
	if m.inRound {
		m.inRound = false
		w.round--
	}
	patience := allBehindMax
	if w.fastest >= m.asked {
		patience = behindMax
	}
	switch {
	case a == Behind && now.Sub(m.since) < patience:
		m.repeats = true
		return w.ask(now)
	case a == Behind:
		m.lagging, m.restsTo = true, now.Add(behindRest)
	case a == Silent:
		m.lagging, m.restsTo = true, now.Add(silentRest)
	case m.lagging:
		m.lagging, m.has = false, w.published
	default:
		if m.has, w.answeredAt = m.asked, now; from != w.self {
			w.fastest = max(w.fastest, m.has)
		}
	}
	m.asked = 0
	return w.ask(now)
}

// NoteSilent is called if a member has not responded to other messages within Patience. The sender then does not wait
// for it a second time.
func (w *Window) NoteSilent(now time.Time, id peer.ID) {
	if m := w.find(id); m != nil {
		m.lagging = true
		w.update(now)
	}
}

// ask returns a question for each member that lacks half a window.
func (w *Window) ask(now time.Time) (questions []Question) {
	w.resize(now)
	if w.round > 0 {
		w.update(now)
		return nil
	}
	for _, m := range w.members {
		switch {
		case m.repeats:
			m.repeats = false
		case m.asked != 0 || w.published-m.has < w.size/2 || now.Before(m.restsTo):
			continue
		default:
			m.asked, m.since, m.question = w.published, now, w.positionsAfter(m.has)
		}
		if len(w.members) >= roundsFrom && !m.lagging {
			m.inRound = true
			w.round++
		}
		questions = append(questions, Question{m.id, m.question})
	}
	w.update(now)
	return questions
}

// positionsAfter returns the latest numbers of the streams that were used after some bytes.
func (w *Window) positionsAfter(bytes int64) (p Positions) {
	for i, s := range w.streams {
		if s.at > bytes {
			p[i] = s.seq
		}
	}
	return p
}

// resize sets the size of the window. A call of ask must follow, because a smaller window must not close without a question.
func (w *Window) resize(now time.Time) {
	senders := len(w.members)
	if now.Sub(w.answeredAt) < Patience {
		senders = w.senders
	}
	w.size = int64(share(senders))
}

// update finds the slowest member, and when the next question is due.
func (w *Window) update(now time.Time) {
	w.slowest, w.askAt = nil, math.MaxInt64
	for _, m := range w.members {
		if !m.lagging && (w.slowest == nil || m.has < w.slowest.has) {
			w.slowest = m
		}
		switch {
		case m.asked != 0 || w.round > 0:
		case now.Before(m.restsTo):
			w.askAt = min(w.askAt, w.published+w.size/2)
		default:
			w.askAt = min(w.askAt, m.has+w.size/2)
		}
	}
}
