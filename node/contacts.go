package node

import (
	"slices"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// This file passes what the contacts of a static list mean to the status and to the member list.

// The values of GetStatusResponse.contacts.
const (
	contactsComplete = "complete"
	contactsExpected = "expected"
	contactsSeeds    = "seeds"
)

// describeContacts returns what calls take the static contacts for, and why they are seeds. Both are empty without any.
func (n *Node) describeContacts() (role, whySeeds string) {
	var hasFixed, hasComplete, mayExpect bool
	for _, s := range n.sources {
		if s.RequiresHosts && !s.SelfOptional {
			return contactsComplete, ""
		}
		hasFixed = hasFixed || s.Fixed
		hasComplete = hasComplete || !s.SelfOptional
		mayExpect = mayExpect || s.RequiresHosts
	}
	switch {
	case !hasFixed:
		return "", ""
	case !mayExpect:
		return contactsSeeds, "complete is false"
	case hasComplete:
		return contactsSeeds, "another source lists all nodes"
	default:
		return contactsExpected, ""
	}
}

// fellowSeeds returns the seeds that the life cycle does not know, because their sources list only the nodes that
// respond.
func (n *Node) fellowSeeds() (seeds []string) {
	for _, s := range n.sources {
		if s.FellowSeeds != nil {
			seeds = append(seeds, s.FellowSeeds()...)
		}
	}
	return seeds
}

// retired returns the members whose contacts were removed after they had ended.
func (n *Node) retired() []*protocol.Member {
	hasFixed := slices.ContainsFunc(n.sources, func(s discovery.Source) bool { return s.Fixed })
	if !hasFixed || len(n.finder.Inventory().Removed) == 0 {
		return nil
	}
	return n.calls.Instances().Retired()
}

// forgetRetired forgets the retired members that have left, because a node that starts later has not seen the removal.
// They do not count for the majority. Those that are down do, so they are left to ForgetWithdrawn.
func (n *Node) forgetRetired() {
	var ids []peer.ID
	for _, m := range n.retired() {
		if m.Status == protocol.StatusLeft && n.mesh.Roster().Get(m.Entry.ID) != nil {
			ids = append(ids, m.Entry.ID)
		}
	}
	if len(ids) > 0 {
		n.mesh.Submit(protocol.Forget{IDs: ids})
	}
}
