package rpc

import (
	"maps"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The numbers of broadcasts show a loss only if a later number arrives. So subscribers also get a gap whenever a sender may have
// published messages whose numbers this node will never learn.

// gap reports lost messages of another node. Their topics are not known, so the subscribers of all topics in the stream get it.
func (s *Service) gap(g protocol.Gap) {
	s.releaseOrigin(g.Origin)
	s.flushLines(g.Origin, 1<<g.Stream)
	if g.Count == 0 {
		s.mayHaveMissed(1<<g.Stream, "another node has published messages that this node did not receive; some of them may belong to this topic")
		return
	}
	s.counts[Counter{"dropped", "broadcast_lost"}] += g.Count
	s.missGap(g)
	id, name := g.Origin.String(), nodeName(s.mesh.Roster(), g.Origin)
	for _, a := range s.apps {
		for topic := range a.topics[g.Stream] {
			a.addEvent(&starlingv1.Event{
				Topic: topic, OriginId: id, Origin: name, Gap: gapOf(g.Count),
				Reason: "messages from this node were lost; some of them may belong to this topic",
			})
		}
	}
}

// lost reports lost abcasts to a topic or method.
func (s *Service) lost(k lineKey, count uint64) {
	if count == 0 {
		return
	}
	if method, is := strings.CutPrefix(k.topic, methodTopic("")); is {
		s.miss(method, count)
		return
	}
	for _, a := range s.topics[k.topic] {
		a.addEvent(&starlingv1.Event{
			Topic: k.topic, OriginId: k.origin.String(), Origin: nodeName(s.mesh.Roster(), k.origin), Gap: gapOf(count),
			Reason: "messages from this node did not arrive in time",
		})
	}
}

// mayHaveMissed sends a gap of unknown size to the subscribers of all topics in some streams, unless such a gap is still at the end of their
// queue.
func (s *Service) mayHaveMissed(in streams, reason string) {
	for _, a := range s.apps {
		for i, topics := range a.topics {
			if (in&^a.covered)&(1<<i) == 0 {
				continue
			}
			for topic := range topics {
				a.addEvent(&starlingv1.Event{Topic: topic, Gap: 1, Reason: reason})
			}
		}
		a.covered |= in
	}
}

// connected reports a gap when this node gets its first connection. The overlay delivers nothing that was published before.
func (s *Service) connected() {
	s.mayHaveMissed(allStreams, "this node had no connection to other nodes; messages may have been missed")
}

// sendersChanged reports a gap if the last messages of a process may be lost with it. The overlay does that for members that have left.
func (s *Service) sendersChanged(changes []protocol.MemberChange) {
	roster, reason := s.mesh.Roster(), ""
	for _, c := range changes {
		e := c.Member.Entry
		switch {
		case e.ID == roster.Self:
		case c.Kind == protocol.ChangeLeft:
			s.flushLines(e.ID, allStreams)
		case c.Kind == protocol.ChangeDown:
			s.flushLines(e.ID, allStreams)
			s.watchDown(e.ID)
			reason = "the node " + e.Name + " is down; its last messages may have been missed"
		case c.Kind == protocol.ChangeUp:
			s.meet(roster, e)
		}
	}
	if reason != "" {
		s.mayHaveMissed(allStreams, reason)
	}
	for id := range s.unknown {
		if roster.Get(id) != nil {
			s.releaseOrigin(id)
		}
	}
	maps.DeleteFunc(s.met, func(id peer.ID, _ uint64) bool { return roster.Get(id) == nil })
	maps.DeleteFunc(s.finished, func(id peer.ID, _ streams) bool { return roster.Get(id) == nil })
	maps.DeleteFunc(s.successors, func(id, _ peer.ID) bool { return roster.Get(id) == nil })
}

// senderFinished notes the streams in which a member that has left owes no message.
func (s *Service) senderFinished(f protocol.Finished) {
	if s.mesh.Roster().Get(f.Origin) != nil {
		s.releaseOrigin(f.Origin)
		s.finished[f.Origin] |= streams(f.Streams)
	}
}

// meet reports the gap for the absence of a member, once for each incarnation. Its first message can arrive before it is reported as up, and
// must not overtake that gap.
func (s *Service) meet(roster *protocol.Roster, e *protocol.Entry) {
	if known, met := s.met[e.ID]; met && known >= e.Incarnation || e.ID == roster.Self {
		return
	}
	s.met[e.ID] = e.Incarnation
	missed := s.replaceEarlier(roster, e)
	if len(s.topics) > 0 && s.mayHaveRunUnseen(roster, e) {
		missed = allStreams
	}
	if missed != 0 {
		s.mayHaveMissed(missed, "the node "+e.Name+" is reachable again; messages from the time of its absence may have been missed")
	}
}

// downEvery is the time between two checks whether members that are down were forgotten.
const downEvery = 2 * time.Second

// watchDown reports another gap when a member that is down is forgotten or has left. It may have published behind a partition until it ended.
func (s *Service) watchDown(id peer.ID) {
	if len(s.down) == 0 {
		s.after(downEvery, s.checkDown)
	}
	s.down[id] = true
}

func (s *Service) checkDown() {
	roster := s.mesh.Roster()
	for id := range s.down {
		m := roster.Get(id)
		if m == nil {
			s.mayHaveMissed(allStreams, "a node that was down is no longer a member; its last messages may have been missed")
		} else if m.Status == protocol.StatusLeft {
			s.mayHaveMissed(allStreams&^s.finished[id], "the node "+m.Entry.Name+" has left while it was not reachable; its last messages may have been missed")
		}
		if m == nil || m.Status != protocol.StatusDown || m.Superseded {
			delete(s.down, id)
		}
	}
	if len(s.down) > 0 {
		s.after(downEvery, s.checkDown)
	}
}

// restartMax is the longest time between the leaving of a node and its next process that counts as a restart. After a longer time, another
// process can have had the name behind a partition.
const restartMax = 5 * time.Second

// mayHaveRunUnseen reports whether a member that is up now shows that a process may have published and ended out of this node's reach: an
// earlier one with its name, or one on its side of a partition.
func (s *Service) mayHaveRunUnseen(roster *protocol.Roster, up *protocol.Entry) bool {
	if up.Incarnation > up.Started {
		return true
	}
	var previous *protocol.Member
	for _, m := range roster.Members {
		if e := m.Entry; e.Name == up.Name && e.ID != up.ID && (previous == nil || e.Started > previous.Entry.Started) {
			previous = m
		}
	}
	// A member that was down here has left behind a partition, however new that information is.
	return previous != nil && (previous.Status != protocol.StatusLeft || s.down[previous.Entry.ID] || time.Since(previous.Since) > restartMax)
}

func nodeName(roster *protocol.Roster, id peer.ID) string {
	if m := roster.Get(id); m != nil {
		return m.Entry.Name
	}
	return ""
}
