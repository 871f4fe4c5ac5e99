package state

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// How a new node gets the entries of the others.

// Confirmed must be called when a peer has replied to a ping. If the peer has any entries, its digest has arrived before, and the node
// pulls them. In a group, it must be called when the node shall not wait for a synced peer any more.
func (s *State) Confirmed(out *protocol.Out) {
	s.confirmed = true
	s.reportSynced(out)
}

// reportSynced reports StateSynced when the first pull has ended and the node shows its result. Replicas can arrive before the records of
// their owners.
func (s *State) reportSynced(out *protocol.Out) {
	if s.synced || !s.confirmed || s.pull.link != 0 {
		return
	}
	for owner, r := range s.replicas.All() {
		if r == s.own {
			continue
		}
		if s.members.Member(owner) == nil {
			return
		}
		s.show(r)
	}
	s.report(out)
	s.synced = true
	out.Add(protocol.StateSynced{})
}

// IsSyncing reports whether the node is new in its group, and has not pulled from a synced peer yet.
func (s *State) IsSyncing() bool { return s.cfg.Group != "" && !s.confirmed }

// HasPulled reports whether any pull was complete.
func (s *State) HasPulled() bool { return s.hasPulled }

// PullFromAll pulls from one peer after the other while the node is syncing, even from peers that have sent no digest.
func (s *State) PullFromAll(now time.Time, out *protocol.Out) {
	for i := range s.links {
		s.links[i].wanted = true
	}
	s.pullNext(now, out)
}

// completePull ends a pull in which the peer has sent everything.
func (s *State) completePull(now time.Time, out *protocol.Out) {
	s.hasPulled = true
	l := s.link(s.pull.link)
	if s.IsSyncing() && !l.partial {
		s.confirmed = true
	}
	l.partial = false
	s.endPull(now, out)
}
