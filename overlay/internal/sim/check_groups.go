package sim

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Groups returns the state groups of the node. The first one is empty: it means the entries that all nodes have.
func (n *Node) Groups() []string { return append([]string{""}, n.groups...) }

// KeyIn returns a key in a state group.
func KeyIn(group, key string) string {
	if group == "" {
		return key
	}
	return key + "@" + group
}

func (n *Node) isIn(group string) bool { return group == "" || slices.Contains(n.groups, group) }

func (n *Node) groupTags() (tags []protocol.Tag) {
	for _, group := range n.groups {
		tags = append(tags, protocol.StateGroupTag(group))
	}
	return tags
}

// mayShow checks that a node shows only entries of its groups (R11).
func (n *Node) mayShow(key string) {
	if !n.isIn(protocol.GroupOfKey(key)) {
		n.world.Fail("R11: %v shows the entry %s, but is not in its group", n, key)
	}
}

// mayReceive checks that correct nodes send the messages of a group only to its nodes (R11).
func (n *Node) mayReceive(in protocol.Received) {
	if group := protocol.GroupOfMessage(in.Msg); !n.isIn(group) && !n.world.lied && !n.world.checks.hostile {
		n.world.Fail("R11: %v receives a %T of the group %s, but is not in it", n, in.Msg, group)
	}
}
