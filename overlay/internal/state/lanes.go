package state

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// How lanes move between nodes, see package shared. They travel in updates. A lane that gets lost costs memory for some days, and nothing else.

const (
	// laneWait is the time for which the first additions of a process wait for a lane. If it is too short, counters grow with each new process.
	laneWait = 250 * time.Millisecond
	// laneAskEvery is the time between two requests. A lane may have gone to another node that asked at the same time.
	laneAskEvery = 50 * time.Millisecond
	// laneWaitingMax is the number of additions at which they stop waiting.
	laneWaitingMax = 1024
)

// laneMail is what a node has to send about lanes, and what waits for one.
type laneMail struct {
	moved []protocol.Lane // for the next update
	wants string          // for the next update

	waiting []protocol.WriteShared
	askAt   time.Time // zero: nothing waits
	until   time.Time
	over    bool // the process has waited once
}

// awaitLane reports whether a write waits for a lane.
func (s *State) awaitLane(now time.Time, w *protocol.WriteShared, out *protocol.Out) bool {
	l := &s.lanes
	if w.Op != protocol.SharedAdd || l.over || len(w.Key) > protocol.MaxName || !s.shared.NeedsLane() {
		return false
	}
	switch l.waiting = append(l.waiting, *w); len(l.waiting) {
	case 1:
		l.askAt, l.until = now, now.Add(laneWait)
		s.askForLane(now, out)
	case laneWaitingMax:
		s.endLaneWait(now, out)
	}
	return true
}

// askForLane sends the next request if it is due, or gives up.
func (s *State) askForLane(now time.Time, out *protocol.Out) {
	switch l := &s.lanes; {
	case !deadline.Due(now, l.askAt):
	case deadline.Due(now, l.until):
		s.endLaneWait(now, out)
	default:
		l.wants, l.askAt = l.waiting[0].Key, now.Add(laneAskEvery)
		s.publish(now, out)
	}
}

// endLaneWait carries out the additions that have waited.
func (s *State) endLaneWait(now time.Time, out *protocol.Out) {
	waiting := s.lanes.waiting
	s.lanes.waiting, s.lanes.askAt, s.lanes.over = nil, time.Time{}, true
	for i := range waiting {
		s.WriteShared(now, &waiting[i], out)
	}
}

// receiveLanes handles the lanes in the update of another node, and its request for one.
func (s *State) receiveLanes(now time.Time, origin peer.ID, u *protocol.StateUpdate, out *protocol.Out) {
	for _, lane := range u.Lanes {
		s.shared.AcceptLane(lane)
	}
	if len(s.lanes.waiting) > 0 && !s.shared.NeedsLane() {
		s.endLaneWait(now, out)
	}
	if u.WantsLane == "" {
		return
	}
	if m := s.members.Member(origin); m == nil || !m.TakesPart() {
		return // updates may not reach the node yet; it asks again
	}
	if lane, ok := s.shared.GrantLane(origin, u.WantsLane); ok {
		s.lanes.moved = []protocol.Lane{lane}
		s.publish(now, out)
	}
}

// ReleaseLanes passes on the lanes of a node that leaves. Call it after the last write.
func (s *States) ReleaseLanes(now time.Time, out *protocol.Out) {
	s.learn(now, out) // the heir must be in the ring
	s.each(now, out, func(group string, part *State, out *protocol.Out) {
		part.releaseLanes(now, heirIn(s.members.Roster(), group), out)
	})
}

// heirIn returns the node of a group that started last, because a rolling update does not replace it. It returns nil if no other node stays.
func heirIn(roster *protocol.Roster, group string) (heir *protocol.Entry) {
	tag := protocol.StateGroupTag(group).Key
	for _, m := range roster.Members {
		e := m.Entry
		if _, in := e.Tag(tag); (in || group == "") && e.ID != roster.Self && m.TakesPart() && !e.Draining && (heir == nil || e.Started > heir.Started) {
			heir = e
		}
	}
	return heir
}

func (s *State) releaseLanes(now time.Time, heir *protocol.Entry, out *protocol.Out) {
	s.endLaneWait(now, out)
	if heir == nil {
		return
	}
	lanes, keys := s.shared.ReleaseLanes(now, heir.ID)
	s.report(out)
	if len(lanes) == 0 {
		return
	}
	s.lanes.moved = lanes
	for _, key := range keys {
		s.noteUnsent(key, false)
		s.schedule(now, protocol.StateSize(key, ""), out)
	}
	s.publish(now, out)
}

// takeLanes adds what this node has to send about lanes to an update.
func (s *State) takeLanes(u *protocol.StateUpdate) {
	u.Lanes, u.WantsLane = s.lanes.moved, s.lanes.wants
	s.lanes.moved, s.lanes.wants = nil, ""
}
