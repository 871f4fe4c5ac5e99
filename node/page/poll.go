package page

import (
	"maps"
	"time"

	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A Poll is the last request to all members for their statistics. It is some seconds older than the list of members.
type Poll struct {
	Began   time.Time
	Replies *starlingv1.MulticallResponse // nil before the first poll, and after an error
}

// Describes reports whether the poll's result for a member still applies. It does not if the member's status has
// changed since the poll began.
func (p Poll) Describes(m *starlingv1.MemberEvidence) bool {
	return !m.GetSince().AsTime().After(p.Began)
}

// current returns the poll's statistics without those that the list of members contradicts.
func (p Poll) current(
	nodes map[string]*health.NodeSample, members []*starlingv1.MemberEvidence,
) map[string]*health.NodeSample {
	nodes = maps.Clone(nodes)
	for _, m := range members {
		id := m.GetMember().GetNodeId()
		stoppedDraining := nodes[id] != nil && nodes[id].Status == "draining" && !m.GetMember().GetDraining()
		if stoppedDraining || !p.Describes(m) {
			delete(nodes, id)
		}
	}
	return nodes
}
