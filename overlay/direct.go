package overlay

import (
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Direct returns the node at the other end of each connection for calls and messages outside of the active view.
func (o *Overlay) Direct() (nodes []peer.ID) {
	for _, l := range o.table.all() {
		if l.Kind == protocol.LinkPool {
			nodes = append(nodes, l.Peer.ID)
		}
	}
	return nodes
}
