package rpc

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The processes of one node have separate numbers, but their messages have one order. So a message waits until its origin is in the member
// list, and a gap replaces it if the list has a newer process with the same name, whose messages may have been delivered. The first message of the
// newer one follows a gap, unless the overlay has reported that nothing of the earlier ones is missing.

// originWait is the time for which messages wait for their origin to appear in the member list.
const originWait = time.Second

// unknownOrigin has the broadcasts of a node that is not in the member list yet.
type unknownOrigin struct {
	broadcasts []*protocol.Deliver
	bytes      int
	timer      *time.Timer
}

// receive handles a broadcast.
func (s *Service) receive(d *protocol.Deliver) {
	id := d.ID.Origin
	roster := s.mesh.Roster()
	if m := roster.Get(id); m != nil {
		s.meet(roster, m.Entry)
	} else if s.holdForOrigin(*d) {
		return
	}
	s.releaseOrigin(id)
	s.deliver(d)
}

// holdForOrigin lets a broadcast wait. It returns false if there is no memory for that.
func (s *Service) holdForOrigin(d protocol.Deliver) bool {
	id, size := d.ID.Origin, placeSize+len(d.Body.Payload)
	if !s.takeRoom(size) {
		return false
	}
	st := s.unknown[id]
	if st == nil {
		st = &unknownOrigin{timer: s.after(originWait, func() { s.releaseOrigin(id) })}
		s.unknown[id] = st
	}
	st.broadcasts, st.bytes = append(st.broadcasts, &d), st.bytes+size
	return true
}

// releaseOrigin delivers the broadcasts that wait for an origin.
func (s *Service) releaseOrigin(id peer.ID) {
	st := s.unknown[id]
	if st == nil {
		return
	}
	delete(s.unknown, id)
	st.timer.Stop()
	s.giveRoom(st.bytes)
	if roster := s.mesh.Roster(); roster.Get(id) != nil {
		s.meet(roster, roster.Get(id).Entry)
	} else if len(s.down) > 0 {
		s.mayHaveMissed(allStreams, "an unknown node may have replaced one that is down; messages may have been missed")
	}
	for _, d := range st.broadcasts {
		s.deliver(d)
	}
}

// replaceEarlier is called before the first message of a process. It ends the messages of the earlier processes with its name, and returns the streams
// in which some of them can be missing.
func (s *Service) replaceEarlier(roster *protocol.Roster, e *protocol.Entry) (missed streams) {
	for _, m := range roster.Members {
		switch id := m.Entry.ID; {
		case m.Entry.Name != e.Name || id == roster.Self:
		case m.Entry.Started < e.Started:
			s.flushLines(id, allStreams)
			if m.Status != protocol.StatusLeft || !m.Since.Before(s.started) {
				missed |= allStreams &^ s.finished[id]
			}
			s.finished[id], s.successors[id] = allStreams, e.ID
		case m.Entry.Started > e.Started && s.met[id] > 0:
			s.successors[e.ID] = id
		}
	}
	return missed
}

// isReplaced reports whether a newer process has the name of a process. The messages of the newer one can arrive before the news that
// the older one has ended.
func (s *Service) isReplaced(id peer.ID) bool {
	roster := s.mesh.Roster()
	m := roster.Get(id)
	successor, has := s.successors[id]
	if m == nil || m.Superseded || !has {
		return m != nil && m.Superseded
	}
	next := roster.Get(successor)
	return next != nil && (next.TakesPart() || m.Status != protocol.StatusAlive)
}
