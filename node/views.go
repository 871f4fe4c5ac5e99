package node

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// completeStatus adds to the status of the node what package rpc does not know.
func (n *Node) completeStatus(s *starlingv1.GetStatusResponse) {
	n.addChecks(s)
	s.Contacts, s.SeedsReason = n.describeContacts()
	stats := n.mesh.Stats()
	roster := n.mesh.Roster()
	s.Views = &starlingv1.Views{
		Active:            namesInView(roster, stats.Core.Active),
		Passive:           namesInView(roster, stats.Core.Passive),
		DirectConnections: uint32(stats.Links[protocol.LinkPool.String()]),
		Direct:            slices.Compact(namesInView(roster, n.mesh.Direct())),
	}
}

func namesInView(roster *protocol.Roster, view []peer.ID) []string {
	var names []string
	for _, id := range view {
		name := id.Short() // a node can enter a view before its record arrives
		if m := roster.Get(id); m != nil {
			name = m.Entry.Name
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
