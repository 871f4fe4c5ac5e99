package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// How a leaving node hands over its shared entries (R13). It needs no message of its own, so peers of every version take part: a
// digest that is wrong on purpose makes a peer pull. The pull proves that the peer has everything if its hashes are equal, or if it
// follows a complete response on the same connection, because a node pulls again only after it has merged the response.

const (
	// askEvery is the time between two requests to pull.
	askEvery = 50 * time.Millisecond
	// drainingFor is how long a node tries to hand over if all other members are draining. They are probably leaving too.
	drainingFor = 300 * time.Millisecond
	// unconfirmedMax is the number of written keys that are remembered for the log, and namedMax the number that it names.
	unconfirmedMax = 1024
	namedMax       = 10
)

// handOver is the progress of a node that leaves.
type handOver struct {
	began     time.Time // zero: the node does not leave
	askAt     time.Time // zero: it has ended
	confirmed bool      // a living member has all entries
	served    map[protocol.LinkID]served
}

// served is what a leaving node has sent over a connection since a pull from the beginning.
type served struct {
	all bool // the last response completed it
	at  time.Time
}

func (s *State) isLeaving() bool { return !s.leave.began.IsZero() }

// noteWritten remembers a key until a peer has equal entries.
func (s *State) noteWritten(key string) {
	if len(s.unconfirmed) < unconfirmedMax && !protocol.IsOwnKey(key) {
		s.unconfirmed[key] = struct{}{}
	}
}

// startHandOver sends the last update. From now on the node does not pull, so that other leaving nodes do not rely on it.
func (s *State) startHandOver(now time.Time, out *protocol.Out) {
	if !s.sendAt.IsZero() {
		s.publish(now, out)
	}
	s.pull.link, s.pull.ends = 0, time.Time{}
	s.leave = handOver{began: now, confirmed: s.shared.Len() == 0, served: map[protocol.LinkID]served{}}
	if !s.leave.confirmed {
		s.leave.askAt = now
	}
}

// askDue asks the peers to pull, or gives up if no member stays.
func (s *State) askDue(now time.Time, members GroupMembers, out *protocol.Out) {
	if !deadline.Due(now, s.leave.askAt) {
		return
	}
	s.leave.askAt = time.Time{}
	others := othersIn(members.Roster(), s.cfg.Group)
	stays := slices.ContainsFunc(others, func(m *protocol.Member) bool { return !m.Entry.Draining })
	if len(others) == 0 || (!stays && now.Sub(s.leave.began) >= drainingFor) {
		return
	}
	s.leave.askAt = now.Add(askEvery)
	for i := range s.links {
		out.Add(protocol.Send{Link: s.links[i].id, Msg: s.digestOf(^s.sum(), true)})
	}
}

// notePull is called with each pull and its response.
func (s *State) notePull(now time.Time, id protocol.LinkID, from peer.ID, m *protocol.StatePull, response *protocol.StateReplicas) {
	if s.leave.askAt.IsZero() {
		return
	}
	before, begun := s.leave.served[id]
	merged := before.all && m.After == "" && now.Sub(before.at) < s.cfg.PullTimeout/2 // otherwise the peer may have stopped waiting
	if heir := s.members.Member(from); isLiving(heir) && (merged || !s.shared.Differs(m.Hashes)) {
		s.leave.confirmed = true
		s.leave.askAt = time.Time{}
	}
	if begun || m.After == "" {
		s.leave.served[id] = served{all: !response.More && response.Next == "", at: now}
	}
}

// StartHandOver begins to hand over the shared entries of all parts. The caller must not write shared entries any more.
func (s *States) StartHandOver(now time.Time, out *protocol.Out) {
	s.each(now, out, func(_ string, part *State, out *protocol.Out) { part.startHandOver(now, out) })
}

// IsHandingOver reports whether a part still waits for a confirmation.
func (s *States) IsHandingOver() bool {
	return !s.Common.leave.askAt.IsZero() || slices.ContainsFunc(s.groups, func(g *group) bool { return !g.leave.askAt.IsZero() })
}

// EndHandOver stops the hand-over, and returns what no other node has confirmed.
func (s *States) EndHandOver(now time.Time, out *protocol.Out) (left protocol.Unconfirmed) {
	var keys []string
	s.each(now, out, func(_ string, part *State, _ *protocol.Out) {
		part.leave.askAt = time.Time{}
		if !part.leave.confirmed {
			own, _ := part.shared.Own()
			left.Entries += part.shared.Len() - own
			left.HasOwn = left.HasOwn || own > 0
			keys = append(keys, slices.Sorted(maps.Keys(part.unconfirmed))...)
		}
	})
	left.Written, left.Keys = len(keys), strings.Join(keys[:min(len(keys), namedMax)], " ")
	return left
}
