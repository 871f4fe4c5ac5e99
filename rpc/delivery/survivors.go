package delivery

import (
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// An application can survive its sidecar, as in an upgrade of the sidecar. Its client library then queues the messages
// that it publishes. If it reaches the next sidecar, it sends them, and nothing is lost. If it exits first, they are
// lost, and no node sees that. So the subscribers need a gap, which makes them flush their caches.
//
// A gap at the moment when the sidecar leaves would be too early: a subscriber would reload a value, and the surviving
// application could change that value afterwards. So each receiver plans the gap for the time when the survivors can
// no longer publish, and cancels it if all of them have reconnected:
//
//	no successor has joined       gap after restart.Outlast, when the platform has killed the applications
//	a successor has joined        gap after restart.Return, even if there was one before
//	all have reconnected to it    no gap

// The names of these groups are part of the protocol.
const (
	// SurvivorsGroup is published by a sidecar that leaves while applications are connected.
	SurvivorsGroup = protocol.PrivateGroup + "outlasted"
	// ReconnectedGroup, followed by the ID of that sidecar, is published by its successor when all these applications
	// have reconnected.
	ReconnectedGroup = protocol.PrivateGroup + "reunited:"
)

// survivors stands for the applications of a sidecar that has left with SurvivorsGroup.
type survivors struct {
	name  string    // the sidecar's name, because the member list can forget it before the gap
	gapAt time.Time // when the gap is due; zero if none is planned
	// hadSuccessor is set once a successor was seen. Only the first successor causes a gap.
	hadSuccessor bool
}

// noteSurvivors returns the survivors of a member, and plans their gap when it first sees them. It returns nil if the
// member has not left any.
func (m *Machine) noteSurvivors(member *protocol.Member) *survivors {
	if member.Status != protocol.StatusLeft || !slices.Contains(member.Entry.Groups, SurvivorsGroup) {
		return nil
	}
	s := m.senderOf(member.Entry.ID)
	if s.survivors != nil {
		return s.survivors
	}
	s.survivors = &survivors{name: member.Entry.Name}
	if exited := member.Since.Add(restart.Outlast); exited.After(m.started) {
		s.survivors.gapAt = exited
	} else {
		// This node started after that gap was due, so its subscribers have missed nothing. Only a successor that
		// joins from now on causes a gap here.
		s.survivors.hadSuccessor = hasSuccessor(member, m.holders())
	}
	return s.survivors
}

// hasSuccessor reports whether a newer sidecar has taken a member's name or address.
func hasSuccessor(member *protocol.Member, holders protocol.Holders) bool {
	return member.Superseded || holders.HasReplaced(member)
}

// reviewSurvivors plans, cancels and reports the gaps for all survivors. It reports whether a gap is still planned.
func (m *Machine) reviewSurvivors(roster *protocol.Roster) (isPlanned bool) {
	for _, member := range roster.Members {
		apps := m.noteSurvivors(member)
		if apps != nil && !apps.hadSuccessor && hasSuccessor(member, m.holders()) {
			// The old applications have exited by now, or are about to reconnect.
			apps.gapAt = m.now.Add(restart.Return)
			apps.hadSuccessor = true
		}
	}
	hasPlan := func(s *sender) bool { return s.survivors.plansGap() }
	planned := sorted(m.senders, hasPlan, compareSenders)
	if len(planned) == 0 {
		return false
	}
	reconnected := reconnectedIn(roster)
	for _, s := range planned {
		switch apps := s.survivors; {
		case reconnected[s.id.String()]:
			apps.hadSuccessor = true
			apps.gapAt = time.Time{}
		case deadline.Due(m.now, apps.gapAt):
			apps.gapAt = time.Time{}
			reason := "the node " + apps.name + " has left before its applications; their last messages may have been missed"
			m.reportLoss(s, MayBeLost{Streams: AllStreams, Reason: reason})
		default:
			isPlanned = true
		}
	}
	return isPlanned
}

// plansGap reports whether a gap is still to come. The receiver can be nil.
func (s *survivors) plansGap() bool { return s != nil && !s.gapAt.IsZero() }

// reconnectedIn returns the IDs of the sidecars whose applications have all reached a successor.
func reconnectedIn(roster *protocol.Roster) map[string]bool {
	ids := map[string]bool{}
	for _, member := range roster.Members {
		for _, group := range member.Entry.Groups {
			if id, ok := strings.CutPrefix(group, ReconnectedGroup); ok {
				ids[id] = true
			}
		}
	}
	return ids
}
