package sim

import (
	"fmt"
	"reflect"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Shared entries that the applications write, one for each policy.
const (
	lastWins = "lww"
	siblings = "siblings"
	counter  = "counter"
)

// sharedState is what the applications of a node see.
type sharedState struct {
	entries map[string]protocol.SharedEntry
	gone    map[versionID]bool    // versions that the node has shown, and does not show any more
	added   map[string]int64      // to the counter of each group, by this node
	copied  protocol.SharedCopied // the last response to CopyShared
}

// versionID identifies a write. Its value does not, because a paused node can get several writes with the same value.
type versionID struct {
	key    string
	writer peer.ID
	stamp  uint64
}

func newSharedState() sharedState {
	return sharedState{entries: map[string]protocol.SharedEntry{}, gone: map[versionID]bool{}, added: map[string]int64{}}
}

// WriteShared changes a shared entry that all nodes have.
func (n *Node) WriteShared(op protocol.SharedOp) { n.WriteSharedIn("", op) }

// WriteSharedIn changes a shared entry of a state group.
func (n *Node) WriteSharedIn(group string, op protocol.SharedOp) {
	w := protocol.WriteShared{Op: op, Key: lastWins, Value: fmt.Sprintf("%d of %v", n.world.steps, n)}
	switch op {
	case protocol.SharedMerge, protocol.SharedRemove:
		e := n.shared.entries[KeyIn(group, siblings)]
		w.Key, w.Seen = siblings, e.Seen()
	case protocol.SharedAdd:
		w.Key, w.Add = counter, 1
		n.shared.added[group]++
	default:
	}
	w.Key, w.Value = KeyIn(group, w.Key), w.Value+group
	n.give(w)
}

// sharedChanged checks that a value that a node has replaced does not return there (R7).
func (n *Node) sharedChanged(o protocol.SharedChanged) {
	for _, e := range o.Entries {
		n.mayShow(e.Key)
		shown := map[versionID]bool{}
		for _, v := range e.Versions {
			id := versionID{e.Key, v.Writer, v.Stamp}
			if shown[id] = true; n.shared.gone[id] && !n.world.lied {
				n.world.Fail("R7: %v shows the value %q of %s again", n, v.Value, e.Key)
			}
		}
		for _, v := range n.shared.entries[e.Key].Versions {
			id := versionID{e.Key, v.Writer, v.Stamp}
			n.shared.gone[id] = !shown[id]
		}
		n.shared.entries[e.Key] = *e
	}
}

// equalShared checks that nodes show the same shared entries (R6), and that the counter has all additions that can be known (R8).
func (w *World) equalShared(group string, nodes []*Node) string {
	var sum, least, most int64
	for _, n := range w.Nodes {
		most += n.shared.added[group]
	}
	for _, n := range nodes {
		least += n.shared.added[group]
		for _, key := range []string{lastWins, siblings, counter} {
			key = KeyIn(group, key)
			mine, first := n.shared.entries[key], nodes[0].shared.entries[key]
			if !reflect.DeepEqual(mine.Versions, first.Versions) || !reflect.DeepEqual(mine.Counts, first.Counts) {
				return fmt.Sprintf("R6: %v has %+v, and %v has %+v", n, mine, nodes[0], first)
			}
		}
	}
	for _, c := range nodes[0].shared.entries[KeyIn(group, counter)].Counts {
		sum += c.Sum
	}
	if sum < least || sum > most {
		return fmt.Sprintf("R8: the counter is %d; the present nodes have added %d, and all nodes %d", sum, least, most)
	}
	return ""
}
