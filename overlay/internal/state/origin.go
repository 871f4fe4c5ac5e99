package state

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// How a cluster resumes after a long stop (R17). The package comment explains it.

// resuming is what a node needs to decide about its old files.
type resuming struct {
	old    []protocol.OldFile // nil after the decision
	hasMet bool               // a peer has sent its origin
}

// Resume takes what the node has found in its files.
func (s *States) Resume(now time.Time, in protocol.Resume, out *protocol.Out) {
	s.resume.old = in.Old
	s.Common.hasOrigin = true
	s.setOrigin(in.Origin, out)
	s.checkOrigin(now, out)
}

// ReceiveCommon handles a message about the entries that all nodes have, from a peer in the active view.
func (s *States) ReceiveCommon(now time.Time, id protocol.LinkID, from peer.ID, m protocol.Message, out *protocol.Out) {
	s.resume.hasMet = true
	if origin := s.Common.origin.Join(originOf(m)); origin != s.Common.origin {
		s.setOrigin(origin, out)
	}
	if !s.Common.IsSyncing() { // first, so that a new peer gets the entries in the response
		s.decide(now, out)
	}
	if digest, ok := m.(protocol.StateDigest); !ok || digest.Digest != 0 {
		s.Common.Receive(now, id, from, m, out)
	}
}

func originOf(m protocol.Message) protocol.Origin {
	switch m := m.(type) {
	case protocol.StateDigest:
		return m.Origin
	case protocol.StatePull:
		return m.Origin
	case protocol.StateReplicas:
		return m.Origin
	default:
		panic("state: message of another machine")
	}
}

// Complete ends the syncing of the common part, see [State.Complete].
//
// The node decides about its old files only now, because its first peer can be new too, and know nothing yet of a
// cluster that is running. It decides no later, because an application would find its keys missing for a moment.
func (s *States) Complete(now time.Time, out *protocol.Out) {
	if s.resume.hasMet {
		s.decide(now, out)
	}
	s.Common.Complete(out)
}

// ExpectNobody must be called when discovery names no other node. A node without peers then decides by itself.
func (s *States) ExpectNobody(now time.Time, out *protocol.Out) {
	if len(s.Common.links) == 0 {
		s.decide(now, out)
	}
}

// setOrigin passes a new origin to the stores and the peers.
func (s *States) setOrigin(origin protocol.Origin, out *protocol.Out) {
	s.Common.origin = origin
	s.Common.shared.RememberAllUntil(s.acceptsUntil())
	for _, g := range s.groups {
		g.shared.RememberAllUntil(s.acceptsUntil())
	}
	for _, l := range s.Common.links {
		s.Common.greet(l.id, out)
	}
}

// acceptsUntil returns when the cluster is too old for any old file. It is zero if the cluster has always run.
func (s *States) acceptsUntil() time.Time {
	if s.Common.origin.Began == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(s.Common.origin.Began)).Add(s.Common.cfg.Shared.RememberFor)
}

// checkOrigin follows the time. A clock that was years ahead at the start must not keep the node from forgetting.
func (s *States) checkOrigin(now time.Time, out *protocol.Out) {
	if origin := s.Common.origin; origin.Began > protocol.Milliseconds(now) {
		origin.Began = protocol.Milliseconds(now)
		s.setOrigin(origin, out)
	}
	if !now.Before(s.acceptsUntil()) {
		s.decide(now, out)
	}
}

// decide merges each old file that can revive nothing. The newest file has all deletions of the three days before it,
// and the cluster has forgotten none since it began.
func (s *States) decide(now time.Time, out *protocol.Out) {
	if len(s.resume.old) == 0 {
		return
	}
	var result protocol.Resumed
	for _, file := range s.resume.old {
		safeUntil := protocol.Milliseconds(file.Saved.Add(s.Common.cfg.Shared.RememberFor))
		isSafe := now.Before(s.acceptsUntil()) && safeUntil >= s.Common.origin.Newest
		if isSafe {
			s.MergeShared(now, file.Entries, out)
		}
		result.IsMerged = append(result.IsMerged, isSafe)
	}
	s.resume.old = nil
	out.Add(result)
}
