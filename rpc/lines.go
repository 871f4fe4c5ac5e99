package rpc

import (
	"time"

	"github.com/starlingmesh/starling/internal/batch"
	"github.com/starlingmesh/starling/internal/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// ordering has the messages that wait for earlier ones. Service.mu guards it. The overlay limits the number of requests among them.
type ordering struct {
	ends      [protocol.Streams][]byte // numbers of this node's abcasts whose end was not broadcast yet
	lines     map[lineKey]*line
	places    map[placeID]*place
	bodies    map[protocol.CallID]*place
	lineBytes int // of all lines and unknown origins; at most Config.EventBytes and one message

	unknown    map[peer.ID]*unknownOrigin
	met        map[peer.ID]uint64  // for each member, the incarnation whose absence was reported
	down       map[peer.ID]bool    // see watchDown
	finished   map[peer.ID]streams // in which all messages of a member were delivered or have a gap
	successors map[peer.ID]peer.ID // see replaceEarlier

	lastCasts  map[peer.ID]uint64 // the number of the last cast to a node, while it is open
	casters    map[peer.ID]*caster
	earlyCasts map[protocol.CallID]*earlyCast
	sweepAt    int // the number of casters at which idle ones are deleted
}

func newOrdering() ordering {
	return ordering{
		lines: map[lineKey]*line{}, places: map[placeID]*place{}, bodies: map[protocol.CallID]*place{},
		unknown: map[peer.ID]*unknownOrigin{}, down: map[peer.ID]bool{}, met: map[peer.ID]uint64{},
		finished: map[peer.ID]streams{}, successors: map[peer.ID]peer.ID{},
		lastCasts: map[peer.ID]uint64{}, casters: map[peer.ID]*caster{}, earlyCasts: map[protocol.CallID]*earlyCast{},
	}
}

// line has the abcasts of one sender to one topic, in their order. It exists only while the body of the first one is missing, and delays no
// other topic or sender.
type line struct {
	lineKey
	places   []*place
	progress time.Time // when the body of the first place last arrived
	timer    *time.Timer
}

type lineKey struct {
	origin peer.ID
	topic  string
}

// placeID identifies an abcast that consists of a header and a body.
type placeID struct {
	origin peer.ID
	ref    uint64
}

// place is an abcast of which a part has arrived, or a broadcast behind it.
type place struct {
	id    placeID
	line  *line     // nil until the header has arrived
	since time.Time // when the header arrived
	size  int       // of the payload
	held  int       // bytes in Config.Memory

	broadcast *protocol.Request
	body      *protocol.Dispatch
	deadline  time.Time   // of the call of the body
	timer     *time.Timer // ends the waiting of the body for its header
	lost      bool        // a gap takes the place
}

const (
	// bodyWait is the time for which a header waits for its body if the sender does not report the end of the call. A large body has
	// more time, for a network with slowBytes per second.
	bodyWait  = 5 * time.Second
	slowBytes = 256 << 10
	// headerWait is the time for which a body waits for its header. The overlay has then reported the header as lost.
	headerWait = 10 * time.Second
	// placeSize is the memory of a place without its payload, in bytes.
	placeSize = 256
)

// reserve adds the place of a header to its line.
func (s *Service) reserve(id placeID, topic string, size int) {
	p, k := s.places[id], lineKey{id.origin, topic}
	switch {
	case p == nil:
		p = &place{id: id}
		s.places[id] = p
	case p.line != nil: // no correct node uses a number twice
		return
	default:
		p.timer.Stop()
	}
	if s.lines[k] == nil {
		s.lines[k] = &line{lineKey: k}
	}
	p.since, p.size = time.Now(), size
	s.enter(s.lines[k], p, placeSize)
}

// queueBehind adds a broadcast to its line. It returns false if no earlier abcast is missing.
func (s *Service) queueBehind(d *protocol.Deliver) bool {
	l := s.lines[lineKey{d.ID.Origin, d.Body.Method}]
	if l != nil {
		s.enter(l, &place{broadcast: new(protocol.Request(d.Body))}, placeSize+len(d.Body.Payload))
	}
	return l != nil
}

// enter adds a place to the end of a line. If there is no memory for it, the line stops waiting.
func (s *Service) enter(l *line, p *place, size int) {
	p.line, l.places = l, append(l.places, p)
	if !s.takeRoom(size) {
		s.flush(l)
		return
	}
	p.held = size
	s.advance(l)
}

// takeRoom counts the memory of a message that waits. It returns false if there is none.
func (s *Service) takeRoom(size int) bool {
	if s.lineBytes >= s.cfg.EventBytes || !s.cfg.Memory.Take(size) {
		return false
	}
	s.lineBytes += size
	return true
}

func (s *Service) giveRoom(size int) {
	s.lineBytes -= size
	s.cfg.Memory.Give(size)
}

// orderAbcast puts the body of an abcast into its place. It returns false for other requests, and for a body that is refused.
func (s *Service) orderAbcast(d *protocol.Dispatch) bool {
	id := placeID{d.From.ID, numberAttribute(&d.Request, placeKey)}
	if id.ref == 0 || s.refusal(d) != "" {
		return false
	}
	p, now := s.places[id], time.Now()
	switch {
	case p == nil:
		p = &place{id: id}
		p.timer = s.after(headerWait, func() {
			if p.line == nil && p.body != nil {
				s.dropBody(p, "its place among the sender's messages is not known")
			}
		})
		s.places[id] = p
	case p.body != nil || p.lost:
		s.submitResult(d.ID, notExecuted(protocol.Rejected, "the message arrived too late for its place among the sender's messages"))
		return true
	}
	p.body, p.deadline, s.bodies[d.ID] = new(*d), now.Add(d.Budget), p
	if l := p.line; l != nil && l.places[0] == p {
		l.progress = now
		s.advance(l)
	}
	return true
}

// dropBody ends the call of a body that waits.
func (s *Service) dropBody(p *place, why string) {
	s.submitResult(p.body.ID, notExecuted(protocol.TimedOut, "the message waited for earlier ones of its sender, and "+why))
	delete(s.bodies, p.body.ID)
	p.body, p.lost = nil, true
	if p.line == nil {
		p.timer.Stop()
		delete(s.places, p.id)
	}
}

// advance delivers the messages of a line up to the first missing body.
func (s *Service) advance(l *line) {
	var lost uint64
	for len(l.places) > 0 {
		p := l.places[0]
		if p.body == nil && p.broadcast == nil && !p.lost {
			break
		}
		l.places[0], l.places = nil, l.places[1:]
		s.giveRoom(p.held)
		if !s.release(p) {
			lost += p.messages()
			continue
		}
		s.lost(l.lineKey, lost)
		if lost = 0; p.body != nil {
			s.execute(p.body)
		} else {
			s.pass(l.origin, *p.broadcast)
		}
	}
	s.lost(l.lineKey, lost)
	s.setTimer(l)
}

// messages returns the number of messages in a place.
func (p *place) messages() uint64 {
	if p.broadcast == nil {
		return 1
	}
	return uint64(batch.Messages(p.broadcast.Count))
}

// release removes a place from the tables, and reports whether its message can be delivered.
func (s *Service) release(p *place) bool {
	replaced := s.isReplaced(p.line.origin)
	if p.broadcast != nil {
		return !replaced
	}
	delete(s.places, p.id)
	if p.body == nil {
		return false
	}
	delete(s.bodies, p.body.ID)
	p.body.Budget = time.Until(p.deadline)
	why := s.refusal(p.body)
	if replaced {
		why = "a newer process has replaced the sender"
	}
	if why != "" {
		s.submitResult(p.body.ID, notExecuted(protocol.Rejected, why))
	}
	return why == ""
}

// setTimer limits the waiting for the first body of a line, or deletes the line if it is empty.
func (s *Service) setTimer(l *line) {
	switch {
	case len(l.places) == 0:
		if l.timer != nil {
			l.timer.Stop()
		}
		if s.lines[l.lineKey] == l {
			delete(s.lines, l.lineKey)
		}
	case l.timer == nil:
		l.timer = s.after(time.Until(l.due()), func() {
			l.timer = nil
			if len(l.places) > 0 && !time.Now().Before(l.due()) {
				l.places[0].lost = true
			}
			s.advance(l)
		})
	}
}

// due returns when the first body of a line is given up. It may have been in a queue behind the previous one.
func (l *line) due() time.Time {
	p := l.places[0]
	return deadline.Later(p.since, l.progress).Add(bodyWait + time.Duration(p.size)*time.Second/slowBytes)
}

// flush gives up all missing bodies of a line.
func (s *Service) flush(l *line) {
	for _, p := range l.places {
		p.lost = p.body == nil
	}
	s.advance(l)
}

// flushLines empties the lines of a sender in some streams, so that a gap can follow their messages.
func (s *Service) flushLines(origin peer.ID, in streams) {
	for k, l := range s.lines {
		if k.origin == origin && in&(1<<protocol.TopicStream(k.topic)) != 0 {
			s.flush(l)
		}
	}
}
