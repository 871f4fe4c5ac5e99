package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A mark lives only in sidecars and their files. If all other containers are replaced together while one instance is
// away, its mark is gone. So an instance marks itself if it has lost contact, and then meets only new sidecars without
// files. It cannot know whether there was a call.

// contact is what a node knows about the sidecars that may have a mark for its instance.
type contact struct {
	metAt   map[peer.ID]time.Time // of each member; zero if the previous process knew it
	lastAt  time.Time             // the last message from a sidecar that is gone
	wasLost bool                  // that one has not handed over its marks
	marked  map[string]bool       // the methods that have got their mark for that loss
}

func newContact() contact { return contact{metAt: map[peer.ID]time.Time{}, marked: map[string]bool{}} }

// Recall takes the other sidecars that the previous process of this node knew. Call it before MembersChanged.
func (m *Machine) Recall(others []peer.ID) {
	for _, id := range others {
		m.contact.metAt[id] = time.Time{}
		m.contact.wasLost = true
	}
}

// note takes a change of a member. One of both can be nil.
func (c *contact) note(now time.Time, before, after *protocol.Member) {
	if after == nil {
		delete(c.metAt, before.Entry.ID)
		return
	}
	if _, isKnown := c.metAt[after.Entry.ID]; !isKnown {
		c.metAt[after.Entry.ID] = now
	}
	if !after.TakesPart() && after.Heard.After(c.lastAt) {
		c.lastAt = latest(after.Heard, c.metAt[after.Entry.ID]) // the member list follows the first messages
		c.wasLost = after.Status != protocol.StatusLeft
		clear(c.marked)
	}
}

// isForgotten reports whether there are other members, and none of them need have the marks of the lost ones.
func (c *contact) isForgotten(roster *protocol.Roster) (hasOthers bool) {
	if !c.wasLost {
		return false
	}
	for _, m := range roster.Members {
		if m.Entry.ID == roster.Self || !m.TakesPart() {
			continue
		}
		if !m.Entry.Condition.IsFirst || !c.metAt[m.Entry.ID].After(c.lastAt) {
			return false
		}
		hasOthers = true
	}
	return hasOthers
}

// markSurvivor marks the own instance for each method that it serves, if no other node can do so. After a restart, the
// workers can register later than the members appear.
func (m *Machine) markSurvivor(now time.Time, roster *protocol.Roster, table func() *instances.Table) {
	if !m.contact.isForgotten(roster) {
		return
	}
	for _, method := range slices.Sorted(maps.Keys(m.OwnRecoveries(now, roster))) {
		if !m.contact.marked[method] && m.history.hasServed(now, m.self.Name, method) {
			m.contact.marked[method] = true
			m.Missed(now, method, true, table())
		}
	}
}
