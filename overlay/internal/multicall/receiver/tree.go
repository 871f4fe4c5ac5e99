package receiver

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The links on which a flood reaches each node first form a spanning tree. A node stores the opposite: the links on
// which its copy was a duplicate. So a new link, or a node without this memory, costs copies but cuts no node off.

// treesMax limits the callers whose tree a node stores, at about 100 bytes each. If there are more, it drops all trees.
const treesMax = 4096

// tree is what this node knows about the last flood of one caller.
type tree struct {
	flood    protocol.CallID
	needless []protocol.LinkID
}

// plantTree is called when this node joins a call. Of concurrent floods, all nodes must choose the same one, because
// each flood needs links that another does not.
func (r *Calls) plantTree(c *call) {
	if !echo.BuildsTree(&c.Call.Call) {
		return
	}
	old := r.trees[c.ID.Caller]
	if old != nil && old.flood.Seq > c.ID.Seq && r.calls[old.flood] != nil {
		return
	}
	if len(r.trees) >= treesMax {
		clear(r.trees)
	}
	r.trees[c.ID.Caller] = &tree{flood: c.ID}
}

// duplicate handles a neighbor that has a call from another node. It returns false if this node did not wait for it.
func (r *Calls) duplicate(c *call, on protocol.LinkID, round uint8) bool {
	if !c.relay.CallDuplicate(on, round) {
		return false
	}
	if t := r.trees[c.ID.Caller]; t != nil && t.flood == c.ID {
		t.needless = append(t.needless, on)
	}
	return true
}

// isOffTree reports whether a call follows a tree to which a link does not belong.
func (r *Calls) isOffTree(c *call, link protocol.LinkID) bool {
	t := r.trees[c.ID.Caller]
	return c.Round == echo.Tree && t != nil && slices.Contains(t.needless, link)
}

// ForgetTree is called when a caller is gone.
func (r *Calls) ForgetTree(caller peer.ID) { delete(r.trees, caller) }
