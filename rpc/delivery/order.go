package delivery

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// An abcast with a confirmation or a selection has two parts. Its header is a broadcast, which fixes its place among the
// messages of its sender. Its body is a call, which reaches only the targets and has a result for each. They arrive in any
// order. Later messages to the same address wait for the body, and no other address or sender does (invariant T1).

// sequence has the messages of one sender to one address, in their order. It exists only while the first body is
// missing, or waits for applications.
type sequence struct {
	sequenceKey

	slots   []*slot
	movedAt time.Time // when the body of the first slot last arrived
	// heldUntil is zero unless the first body waits for applications, see Host.HoldsUntil.
	heldUntil time.Time
	isFlushed bool // no body waits for them any more
}

type sequenceKey struct {
	from    peer.ID
	address string
}

type slotKey struct {
	from peer.ID
	ref  uint64
}

// slot is an abcast of which a part has arrived, or a whole message behind one.
type slot struct {
	key      slotKey
	sequence *sequence // nil until the header has arrived
	since    time.Time // when the header arrived, or else the body
	size     int       // of the payload
	room     int       // bytes that it has taken

	whole    *protocol.Request
	body     *protocol.Dispatch
	deadline time.Time // of the call of the body
	isLost   bool      // a gap takes its place

	isFollowed bool    // see Outgoing.IsFollowed
	awaitedBy  *sender // see awaitBody
}

const (
	// bodyWait is the time for which a header waits for its body if the sender does not report the end of the call. A large
	// body has more time, for a network with slowBytes per second.
	bodyWait  = 5 * time.Second
	slowBytes = 256 << 10
	// headerWait is the time for which a body waits for its header. The overlay has then reported the header as lost.
	headerWait = 10 * time.Second
	// slotSize is the memory of a slot without its payload, in bytes.
	slotSize = 256
)

// deliverBroadcast handles a broadcast that does not wait for its sender to become known.
func (m *Machine) deliverBroadcast(d *protocol.Deliver) {
	from := d.ID.Origin
	switch b := decodeBroadcast(&d.Body).(type) {
	case nil:
	case *plain:
		m.deliverWhole(from, protocol.Request(*b))
	case header:
		m.receiveHeader(from, b)
	case ends:
		m.receiveEnds(from, b)
	case checkpoints:
		for _, c := range b.list {
			m.receiveCheckpoint(from, c)
		}
	case repeat:
		m.receiveRouted(from, protocol.CallID{}, routed(b))
	}
}

// deliverWhole handles a request that was broadcast or has come over a route. It takes a mixed batch apart.
func (m *Machine) deliverWhole(from peer.ID, r protocol.Request) {
	if !r.IsMixed() {
		m.deliverAlike(from, &r)
	}
	for r.IsMixed() {
		alike := r.CutAlike()
		m.deliverAlike(from, &alike)
	}
}

// deliverAlike handles a message, or a batch of one address.
func (m *Machine) deliverAlike(from peer.ID, r *protocol.Request) {
	if from == m.self && isForOthers(r) {
		return
	}
	m.noteAddress(from, r.Method)
	switch s := m.sequences[sequenceKey{from, r.Method}]; {
	case s != nil:
		m.enter(s, &slot{whole: new(*r)}, slotSize+len(r.Payload))
	case m.isReplaced(from):
		m.reportLost(from, r.Method, uint64(messagesOf(r)))
	default:
		m.add(&Pass{from, *r})
	}
}

// receiveHeader reserves the slot of an abcast if it is for this node.
func (m *Machine) receiveHeader(from peer.ID, h header) {
	if !h.isFollowed { // otherwise only the entry of the sender decides, see Outgoing.IsRepeated
		m.noteAddress(from, h.address)
	}
	key := slotKey{from, h.ref}
	name, _ := MethodOf(h.address)
	place := m.slots[key]
	switch {
	case !m.host.Allows(m.nameOf(from), true, name), place == nil && !m.isTarget(from, h.targets):
		return
	case place == nil:
		place = &slot{key: key}
		m.slots[key] = place
	case place.sequence != nil: // no correct node uses a number twice
		return
	}
	at := sequenceKey{from, h.address}
	if m.sequences[at] == nil {
		m.sequences[at] = &sequence{sequenceKey: at}
	}
	place.since, place.size = m.now, h.size
	place.isFollowed = h.isFollowed
	m.awaitBody(place)
	m.enter(m.sequences[at], place, slotSize)
}

func (m *Machine) isTarget(from peer.ID, t *targets) bool {
	if t == nil {
		return true
	}
	isNamed := len(t.nodes) == 0 || slices.Contains(t.nodes, m.nameOf(m.self)) || slices.Contains(t.nodes, m.self.String())
	return isNamed && (from != m.self || !t.NotSelf) && m.host.Matches(&t.Selector)
}

// enter adds a slot to the end of a sequence. If there is no memory for it, the sequence stops waiting.
func (m *Machine) enter(s *sequence, place *slot, bytes int) {
	place.sequence, s.slots = s, append(s.slots, place)
	if m.takeRoom(bytes) {
		place.room = bytes
		m.advance(s)
	} else {
		m.flush(s)
	}
}

// orderBody puts the body of an abcast into its slot. It returns false for other requests, and for a body that is refused.
func (m *Machine) orderBody(d *protocol.Dispatch) bool {
	key := slotKey{d.From.ID, decodeBody(&d.Request)}
	if key.ref == 0 {
		return false
	}
	if why, _ := m.host.Refusal(d); why != "" {
		return false
	}
	place := m.slots[key]
	switch {
	case place == nil:
		place = &slot{key: key, since: m.now}
		m.slots[key] = place
		m.after(headerWait)
	case place.body != nil || place.isLost:
		m.refuse(d.ID, protocol.Rejected, "the message arrived too late for its place among the sender's messages")
		return true
	}
	place.body, place.deadline, m.held[d.ID] = new(*d), m.now.Add(d.Budget), place
	if s := place.sequence; s != nil && s.slots[0] == place {
		s.movedAt = m.now
		m.advance(s)
	}
	m.bodyEnded(place)
	return true
}

func (m *Machine) refuse(id protocol.CallID, verdict protocol.Verdict, reason string) {
	m.add(Refuse{id, notExecuted(verdict, reason), 1})
}

func (place *slot) cancel(m *Machine) { m.dropBody(place, "the call was canceled") }

// dropBody ends the call of a body that waits.
func (m *Machine) dropBody(place *slot, why string) {
	m.refuse(place.body.ID, protocol.TimedOut, "the message waited for earlier ones of its sender, and "+why)
	delete(m.held, place.body.ID)
	place.body, place.isLost = nil, true
	if place.sequence == nil {
		delete(m.slots, place.key)
	} else {
		m.advance(place.sequence) // it may have waited for applications
	}
}

// receiveEnds gives up the bodies that have not arrived before the end of their calls.
func (m *Machine) receiveEnds(from peer.ID, e ends) {
	var changed []*sequence
	for _, ref := range e.refs {
		if place := m.slots[slotKey{from, ref}]; place != nil && place.sequence != nil && place.body == nil {
			place.isLost = true
			changed = append(changed, place.sequence)
		}
	}
	for _, s := range changed { // afterwards, so that neighbors share one gap
		m.advance(s)
	}
}

// advance delivers the messages of a sequence up to the first missing body.
func (m *Machine) advance(s *sequence) {
	var lost uint64
	for len(s.slots) > 0 {
		place := s.slots[0]
		s.heldUntil = time.Time{}
		if place.body != nil && !s.isFlushed {
			s.heldUntil = m.host.HoldsUntil(place.body, place.deadline.Add(-place.body.Budget))
		}
		if !s.heldUntil.IsZero() || (place.body == nil && place.whole == nil && !place.isLost) {
			break
		}
		s.slots[0], s.slots = nil, s.slots[1:]
		out := m.release(place)
		if out == nil && place.isFollowed {
			m.add(Lost{From: s.from, Address: s.address, Count: 1, IsFollowed: true})
			continue
		}
		if out == nil {
			lost += place.messages()
			continue
		}
		m.reportLost(s.from, s.address, lost)
		lost = 0
		m.add(out)
	}
	m.reportLost(s.from, s.address, lost)
	if len(s.slots) > 0 {
		m.after(s.giveUpAt().Sub(m.now))
	} else if m.sequences[s.sequenceKey] == s {
		delete(m.sequences, s.sequenceKey)
	}
}

func (place *slot) messages() uint64 {
	if place.whole == nil {
		return 1
	}
	return uint64(messagesOf(place.whole))
}

// release removes a slot from the tables. It returns the output that delivers its message, or nil if that is lost.
func (m *Machine) release(place *slot) Output {
	from := place.sequence.from
	m.giveRoom(place.room)
	if place.whole != nil {
		if m.isReplaced(from) {
			return nil
		}
		return &Pass{from, *place.whole}
	}
	delete(m.slots, place.key)
	if place.body == nil {
		m.bodyEnded(place)
		return nil
	}
	delete(m.held, place.body.ID)
	place.body.Budget = place.deadline.Sub(m.now)
	// Checked here and not left to the driver, because a refused message needs a gap.
	why, code := m.host.Refusal(place.body)
	if m.isReplaced(from) {
		why, code = "a newer process has replaced the sender", ""
	}
	if why != "" {
		rejected := notExecuted(protocol.Rejected, why)
		rejected.Code = code
		m.add(Refuse{place.body.ID, rejected, 1})
		return nil
	}
	return Execute{place.body}
}

// giveUpAt returns when the wait for the first slot ends. A missing body may have been in a queue behind the
// previous one.
func (s *sequence) giveUpAt() time.Time {
	if !s.heldUntil.IsZero() {
		return s.heldUntil
	}
	first := s.slots[0]
	return deadline.Later(first.since, s.movedAt).Add(bodyWait + time.Duration(first.size)*time.Second/slowBytes)
}

// flush gives up all missing bodies of a sequence.
func (m *Machine) flush(s *sequence) {
	for _, place := range s.slots {
		place.isLost = place.body == nil
	}
	s.isFlushed = true
	m.advance(s)
}

// Resume delivers the bodies that no longer wait for applications.
func (m *Machine) Resume(now time.Time) {
	m.now = now
	for _, s := range sorted(m.sequences, func(s *sequence) bool { return !s.heldUntil.IsZero() }, compareSequences) {
		m.advance(s)
	}
}

// flushSender empties the sequences of a sender in some streams, so that a gap can follow their messages.
func (m *Machine) flushSender(from peer.ID, in Streams) {
	isConcerned := func(s *sequence) bool { return s.from == from && in.Has(s.address) }
	for _, s := range sorted(m.sequences, isConcerned, compareSequences) {
		m.flush(s)
	}
}

func compareSequences(a, b *sequence) int {
	return cmp.Or(a.from.Compare(b.from), cmp.Compare(a.address, b.address))
}

func (m *Machine) wakeSequences() {
	for _, s := range sorted(m.sequences, func(s *sequence) bool { return m.isDue(s.giveUpAt()) }, compareSequences) {
		for len(s.slots) > 0 && deadline.Due(m.now, s.giveUpAt()) {
			s.slots[0].isLost = s.slots[0].body == nil
			m.advance(s)
		}
	}
	lacksHeader := func(place *slot) bool { return place.sequence == nil && m.isDue(place.since.Add(headerWait)) }
	byKey := func(a, b *slot) int { return cmp.Or(a.key.from.Compare(b.key.from), cmp.Compare(a.key.ref, b.key.ref)) }
	for _, place := range sorted(m.slots, lacksHeader, byKey) {
		m.dropBody(place, "its place among the sender's messages is not known")
	}
}
