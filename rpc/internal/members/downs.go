package members

import (
	"sync"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// downs remembers which members the local node has had as down. Two member lists do not show that: a member also gets a
// new incarnation if only the other side of a partition had it as down.
type downs struct {
	mu   sync.Mutex // guards the rest
	seen *protocol.Roster
	last map[peer.ID]uint64 // the last incarnation that was down; at most the members of seen
}

// note takes each member list, in order.
func (d *downs) note(roster *protocol.Roster) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seen == nil {
		d.seen = &protocol.Roster{}
		d.last = map[peer.ID]uint64{}
	}
	for old, m := range roster.Diff(d.seen) {
		switch {
		case m == nil:
			delete(d.last, old.Entry.ID)
		case m.Status == protocol.StatusDown:
			d.last[m.Entry.ID] = m.Entry.Incarnation
		case old == nil && m.Entry.Incarnation > m.Entry.Started: // it may have been forgotten
			d.last[m.Entry.ID] = m.Entry.Incarnation - 1
		}
	}
	d.seen = roster
}

// hasReturned reports whether a member was down or forgotten after one of its states, and has returned by a later one.
func (d *downs) hasReturned(old, m *protocol.Member) bool {
	if old.Entry.Incarnation == m.Entry.Incarnation {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last[m.Entry.ID] >= old.Entry.Incarnation || d.seen.Get(m.Entry.ID) == nil ||
		m.Entry.Started != old.Entry.Started
}
