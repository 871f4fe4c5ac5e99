package state

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// link is a link of the active view, or a neighbor in a group.
type link struct {
	id      protocol.LinkID
	digest  uint64 // the last one of the peer
	heard   bool   // it has sent one
	differs bool   // it was different from the own one
	wanted  bool   // pull from the peer if the digests still differ

	complete bool // the peer was not syncing when it sent its last response
	partial  bool // it was syncing when it sent a response since the last complete pull
	drained  bool // a pull from it was complete
}

// link returns the link with an ID, or nil.
func (s *State) link(id protocol.LinkID) *link {
	if i := slices.IndexFunc(s.links, func(l link) bool { return l.id == id }); i >= 0 {
		return &s.links[i]
	}
	return nil
}

// pull is the pull that runs now, and what follows it.
type pull struct {
	link      protocol.LinkID // 0: none
	ends      time.Time       // when it has failed
	turnEnds  time.Time       // when other peers have their turn, even if this one has more
	after     string          // the last shared entry that the peer has sent
	spreadAt  time.Time       // when to inform the peers about what pulls have changed; zero: nothing
	shared    bool            // pulls have changed shared entries since spreadAt was set
	missing   bool            // an update is missing
	retryAt   time.Time       // the earliest time of the next pull for a missing update
	last      int             // the peer of the last pull, as an index of links
	notBefore time.Time       // there is no memory for replicas until then
}

const (
	// missingEvery is the minimum time between two pulls for missing updates. The peer may not have them either.
	missingEvery = time.Second
	// spreadAfter is the time after which a change that arrived in a pull does not arrive as an update any more. Then the peers can lack
	// it too. If it is too short, nodes pull from each other all the time while applications write.
	spreadAfter = time.Second
	// slowPullMax limits the additional time of a pull over a busy link, so that one peer cannot keep a node from
	// pulling from others. The largest response needs half of it at 1 Mbit/s.
	slowPullMax = 2 * time.Minute
)

// NeighborUp adds a link of the active view.
func (s *State) NeighborUp(id protocol.LinkID, out *protocol.Out) {
	s.links = append(s.links, link{id: id})
	s.greet(id, out)
}

// greet sends the digest, and the origin even if there are no entries. A cluster that has forgotten all its entries
// must still show a late node that it has run meanwhile.
func (s *State) greet(id protocol.LinkID, out *protocol.Out) {
	if s.sum() != 0 || s.hasOrigin {
		out.Add(protocol.Send{Link: id, Msg: s.digestOf(s.sum(), false)})
	}
}

func (s *State) digestOf(sum uint64, changed bool) protocol.StateDigest {
	return protocol.StateDigest{Digest: sum, Changed: changed, Group: s.cfg.Group, Origin: s.origin}
}

// NeighborDown removes a link of the active view.
func (s *State) NeighborDown(now time.Time, id protocol.LinkID, out *protocol.Out) {
	s.links = slices.DeleteFunc(s.links, func(l link) bool { return l.id == id })
	s.EndPull(now, id, out)
}

// EndPull stops waiting for the response of a peer.
func (s *State) EndPull(now time.Time, id protocol.LinkID, out *protocol.Out) {
	if s.pull.link == id {
		s.endPull(now, out)
	}
}

// Receiving is called while data arrives over a busy link. It can be the response to a pull, which then has more time.
func (s *State) Receiving(now time.Time, id protocol.LinkID) {
	if id == s.pull.link && now.Sub(s.pull.turnEnds) < slowPullMax {
		s.pull.ends = deadline.Later(s.pull.ends, now.Add(protocol.BusyFor))
	}
}

// Receive handles a StateDigest, StatePull or StateReplicas of a peer in the active view.
func (s *State) Receive(now time.Time, id protocol.LinkID, from peer.ID, msg protocol.Message, out *protocol.Out) {
	switch m := msg.(type) {
	case protocol.StateDigest:
		s.compare(now, id, m, out)
	case protocol.StatePull:
		s.respond(now, id, from, m, out)
	case protocol.StateReplicas:
		s.receive(now, id, from, m, out)
	default:
		panic("state: message of another machine")
	}
}

// sendDigests sends the digest to all peers.
func (s *State) sendDigests(changed bool, out *protocol.Out) {
	for i := range s.links {
		s.sendDigest(s.links[i].id, changed, out)
	}
}

// SendDigest sends the digest to one peer.
func (s *State) SendDigest(id protocol.LinkID, out *protocol.Out) { s.sendDigest(id, false, out) }

// sendDigest sends nothing if the digest is 0, because then no application uses the state.
func (s *State) sendDigest(id protocol.LinkID, changed bool, out *protocol.Out) {
	if s.sum() != 0 {
		out.Add(protocol.Send{Link: id, Msg: s.digestOf(s.sum(), changed)})
	}
}

// spread informs the peers if pulls have brought changes that did not arrive as updates.
func (s *State) spread(out *protocol.Out) {
	lacked := s.pull.shared
	s.pull.spreadAt, s.pull.shared = time.Time{}, false
	for _, r := range s.replicas.All() {
		lacked = lacked || r.pulled
		r.pulled = false
	}
	if lacked {
		s.sendDigests(true, out)
	}
}

// compare decides whether to pull from a peer. While applications write, digests differ although nothing is missing.
func (s *State) compare(now time.Time, id protocol.LinkID, m protocol.StateDigest, out *protocol.Out) {
	l := s.link(id)
	if l == nil {
		return
	}
	differs := m.Digest != s.sum()
	if !differs {
		clear(s.unconfirmed)
	}
	l.wanted = (differs || s.needsCopy()) && (l.wanted || m.Changed || l.differs || !l.heard)
	l.digest, l.heard, l.differs = m.Digest, true, differs
	s.pullNext(now, out)
}

// pullNext starts the next pull if none runs.
func (s *State) pullNext(now time.Time, out *protocol.Out) {
	if s.pull.link != 0 || now.Before(s.pull.notBefore) || s.isLeaving() {
		return
	}
	for range s.links { // the peers take turns
		s.pull.last = (s.pull.last + 1) % len(s.links)
		l := &s.links[s.pull.last]
		if wanted := l.wanted; wanted {
			l.wanted = false
			if l.heard && l.digest != s.sum() || s.needsCopy() {
				s.beginTurn(now, out)
				return
			}
		}
	}
}

// beginTurn pulls from the peer with the index last.
func (s *State) beginTurn(now time.Time, out *protocol.Out) {
	s.pull.turnEnds = now.Add(s.cfg.PullTimeout)
	s.startPull(now, s.links[s.pull.last].id, out)
}

func (s *State) startPull(now time.Time, id protocol.LinkID, out *protocol.Out) {
	s.pull.link, s.pull.ends = id, now.Add(s.pullTimeout())
	m := protocol.StatePull{Hashes: s.shared.Hashes(), After: s.pull.after, Group: s.cfg.Group, Origin: s.origin}
	for owner, r := range s.replicas.All() {
		if r.Version > 0 && !r.damaged {
			m.Versions = append(m.Versions, protocol.StateVersion{Owner: owner, Version: r.Version})
		}
	}
	out.Add(protocol.Send{Link: id, Msg: m})
}

func (s *State) endPull(now time.Time, out *protocol.Out) {
	s.pull.link, s.pull.ends, s.pull.after = 0, time.Time{}, ""
	s.pullNext(now, out)
}

// Missing must be called when a broadcast of another node is lost. The node then pulls.
func (s *State) Missing(now time.Time) {
	s.pull.missing = true
	s.pull.retryAt = deadline.Later(now, s.pull.retryAt)
}

// missingDue returns when to pull for a missing update, or zero.
func (s *State) missingDue() time.Time {
	if !s.pull.missing || s.pull.link != 0 || len(s.links) == 0 || s.isLeaving() {
		return time.Time{}
	}
	return deadline.Later(s.pull.retryAt, s.pull.notBefore)
}

func (s *State) pullMissing(now time.Time, out *protocol.Out) {
	s.pull.missing, s.pull.retryAt = false, now.Add(missingEvery)
	s.pull.last = (s.pull.last + 1) % len(s.links)
	s.beginTurn(now, out)
}

// respond sends what a peer lacks, up to ChunkBytes and one replica.
func (s *State) respond(now time.Time, id protocol.LinkID, from peer.ID, m protocol.StatePull, out *protocol.Out) {
	if !s.sendAt.IsZero() {
		s.publish(now, out) // the own replica has a version again
	}
	has := make(map[peer.ID]uint64, len(m.Versions))
	for _, v := range m.Versions {
		has[v.Owner] = v.Version
	}
	response := protocol.StateReplicas{Group: s.cfg.Group, Syncing: s.IsSyncing(), Origin: s.origin}
	size := 0
	for owner, r := range s.replicas.All() {
		if !r.visible || r.Version <= has[owner] || !r.isSigned() {
			continue
		}
		if size >= s.cfg.ChunkBytes {
			response.More = true
			break
		}
		newer := r.since(has[owner])
		size += replicaBytes + 8*len(newer.Kept)
		for _, e := range newer.Put {
			size += protocol.StateSize(e.Key, e.Value)
		}
		response.Replicas = append(response.Replicas, newer)
	}
	if size < s.cfg.ChunkBytes {
		response.Shared, response.Next = s.shared.Missing(m.Hashes, m.After, s.cfg.ChunkBytes-size)
	} else if s.shared.Differs(m.Hashes) {
		response.More = true
	}
	s.notePull(now, id, from, &m, &response)
	out.Add(protocol.Send{Link: id, Msg: response})
}

// receive handles the response to a pull.
func (s *State) receive(now time.Time, id protocol.LinkID, from peer.ID, m protocol.StateReplicas, out *protocol.Out) {
	changed, full := s.mergeShared(now, from, m.Shared, out)
	s.pull.shared = s.pull.shared || changed
	if full {
		s.pull.notBefore = now.Add(s.cfg.FullFor)
	}
	if !haveOwnersInOrder(m.Replicas) {
		out.Add(protocol.Ignored{Why: WhyMalformed, Peer: from})
		m.Replicas = nil
	}
	for i := range m.Replicas {
		ok, why := s.merge(now, &m.Replicas[i])
		changed = changed || ok
		if why != "" {
			out.Add(protocol.Ignored{Why: why, Peer: from})
		}
	}
	s.report(out)
	if changed && s.pull.spreadAt.IsZero() {
		s.pull.spreadAt = now.Add(spreadAfter)
	}
	s.noteResponse(now, id, m.Syncing, out)
	switch {
	case id != s.pull.link: // late
	case !now.Before(s.pull.turnEnds) && (m.More || m.Next != ""):
		s.link(id).wanted = true // if the digests still differ, it continues after the others
		s.endPull(now, out)
	case m.Next != s.pull.after && m.Next != "":
		s.pull.after = m.Next
		s.startPull(now, id, out)
	case m.Next != "": // the response to an earlier pull, which has ended early; the one to this pull follows
	case m.More && changed:
		s.startPull(now, id, out)
	case m.More, now.Before(s.pull.notBefore): // entries are missing
		s.endPull(now, out)
	default:
		s.completePull(now, out)
	}
}
