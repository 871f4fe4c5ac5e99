package protocol

import (
	"strings"

	"github.com/starlingmesh/starling/overlay/peer"
)

// A state group is a set of nodes with buckets that other nodes do not have. Package state explains it.
const (
	// TagStateGroup and the name of a state group are the key of a tag that each node of the group has.
	TagStateGroup = "starling.state."
	// MaxStateGroups is the maximum number of state groups of one node.
	MaxStateGroups = 8
	// MaxGroupUpdate is the maximum StateUpdate.Size in a GroupUpdate, in bytes. Nodes pull larger changes.
	MaxGroupUpdate = 1 << 20
)

// StateGroupTag returns the tag of the nodes in a state group.
func StateGroupTag(group string) Tag { return Tag{Key: TagStateGroup + group, Value: "true"} }

// StateGroups returns the state groups of a node with these tags.
func StateGroups(tags []Tag) (groups []string) {
	for _, t := range tags {
		if group, ok := strings.CutPrefix(t.Key, TagStateGroup); ok && group != "" {
			groups = append(groups, group)
		}
	}
	return groups
}

// GroupOfKey returns the state group of a bucket or key: "shop" for "carts@shop/user:42". It is empty if all nodes have the key.
func GroupOfKey(key string) string {
	bucket, _, _ := strings.Cut(key, "/")
	_, group, _ := strings.Cut(bucket, "@")
	return group
}

// GroupOfMessage returns the state group that a message belongs to, or an empty string.
func GroupOfMessage(m Message) string {
	switch m := m.(type) {
	case StateDigest:
		return m.Group
	case StatePull:
		return m.Group
	case StateReplicas:
		return m.Group
	case GroupUpdate:
		return m.Group
	default:
		return ""
	}
}

// GroupUpdate has the changes of one node for the other nodes of a state group.
type GroupUpdate struct {
	Group  string
	Origin peer.ID
	Until  peer.ID // the receiver forwards the update to the nodes after itself and before this ID; the lowest ID follows the highest
	Update StateUpdate
}

// GroupHead is what an owner signs after a change of its entries in a state group. Without the name, a hostile node could replace the
// owner's entries in one group by those in another.
type GroupHead struct {
	Group string
	Head  *StateHead
}

// In returns the statement that the owner signs. group is empty for the entries that all nodes have.
func (h *StateHead) In(group string) Statement {
	if group == "" {
		return h
	}
	return &GroupHead{Group: group, Head: h}
}

func (GroupUpdate) message()  {}
func (*GroupHead) statement() {}
