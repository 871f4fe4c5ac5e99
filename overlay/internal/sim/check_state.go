package sim

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// stateChecks checks the replicated state as applications see it. Each written value is different, so a value that returns is
// recognized.
type stateChecks struct {
	world  *World
	writes []stateWrite          // the write with reference i is at i-1
	ended  map[string]endedValue // values that their owners have deleted or replaced
	lost   map[lostKey]lostValue // values that nodes do not show any more
}

type endedValue struct {
	at          time.Duration
	incarnation uint64 // of the owner
}

type lostValue struct {
	at     time.Duration
	hidden bool // because the owner was down
}

type stateWrite struct {
	by protocol.WriteState
	of *Node
}

type lostKey struct {
	node  int
	value string
}

// shownState is what the applications of a node see, by owner and key.
type shownState map[peer.ID]map[string]string

// Write writes an entry of the replicated state.
func (n *Node) Write(key string) {
	n.writeState(protocol.WriteState{Key: key, Value: fmt.Sprint(len(n.world.checks.state.writes))})
}

// Erase deletes an entry of the replicated state.
func (n *Node) Erase(key string) { n.writeState(protocol.WriteState{Key: key, Delete: true}) }

func (n *Node) writeState(in protocol.WriteState) {
	c := &n.world.checks.state
	in.Ref = uint64(len(c.writes) + 1)
	c.writes = append(c.writes, stateWrite{in, n})
	n.give(in)
}

// written records what the owner has. The node may have been paused when the application wrote.
func (c *stateChecks) written(n *Node, o protocol.StateWritten) {
	if o.Err != "" {
		c.world.Fail("R5: %v refuses an entry: %s", n, o.Err)
		return
	}
	if o.Ref == 0 { // a shared entry
		return
	}
	in := c.writes[o.Ref-1].by
	if old, exists := n.owned[in.Key]; exists {
		c.ended[old] = endedValue{c.world.now, n.core.Self().Incarnation}
		delete(n.owned, in.Key)
	}
	if !in.Delete {
		n.owned[in.Key] = in.Value
	}
}

// changed checks that a node shows no value again that its owner had already deleted when the node stopped to show it (R2). If the owner was
// down on this node, the deletion can still be on its way when the node learns that the owner has returned. Then the value can return, but not
// if the owner had deleted it before it returned (R3).
func (c *stateChecks) changed(n *Node, o protocol.StateChanged) {
	for _, ch := range o.Changes {
		n.mayShow(ch.Key)
		owner := n.core.Roster().Get(ch.Owner)
		shown := n.shown[ch.Owner]
		if shown == nil {
			shown = map[string]string{}
			n.shown[ch.Owner] = shown
		}
		if old, exists := shown[ch.Key]; exists {
			isUp := owner != nil && (owner.Status == protocol.StatusAlive || owner.Status == protocol.StatusSuspect)
			c.lost[lostKey{n.Index, old}] = lostValue{c.world.now, !isUp}
			delete(shown, ch.Key)
		}
		if ch.Deleted {
			continue
		}
		shown[ch.Key] = ch.Value
		if author := c.world.checks.byID[ch.Owner]; c.world.lied && (author == nil || author.lie != nil) {
			continue
		}
		if c.world.cfg.Signed && !c.wasWritten(ch) {
			c.world.Fail("R1: %v shows the entry %s=%s of %v, which the owner has never written", n, ch.Key, ch.Value, c.world.checks.byID[ch.Owner])
		}
		lost, returns := c.lost[lostKey{n.Index, ch.Value}]
		ended, isOver := c.ended[ch.Value]
		if returns && isOver && ended.at < lost.at && (!lost.hidden || owner == nil || ended.incarnation < owner.Entry.Incarnation) {
			c.world.Fail("R2: %v shows the value %s of %v again, which was deleted at %v", n, ch.Value, c.world.checks.byID[ch.Owner], ended.at)
		}
	}
}

// wasWritten reports whether the owner of an entry has written it. Write uses the number of the write as the value.
func (c *stateChecks) wasWritten(ch protocol.StateChange) bool {
	i, err := strconv.Atoi(ch.Value)
	return err == nil && i < len(c.writes) && c.writes[i].of.ID == ch.Owner && c.writes[i].by.Key == ch.Key
}

// EqualStates checks R4: all nodes show exactly what these nodes have written. It also checks the shared entries.
func (w *World) EqualStates(nodes []*Node) string {
	byID := nodesByID(nodes)
	for _, n := range nodes {
		for _, o := range w.Nodes {
			want := maps.Clone(o.owned)
			maps.DeleteFunc(want, func(key, _ string) bool { return !n.isIn(protocol.GroupOfKey(key)) })
			if byID[o.ID] == nil {
				want = nil
			}
			if !maps.Equal(n.shown[o.ID], want) {
				return fmt.Sprintf("R4: %v shows the entries %v of %v, which should be %v", n, n.shown[o.ID], o, want)
			}
		}
	}
	byGroup := map[string][]*Node{}
	for _, n := range nodes {
		for _, group := range n.Groups() {
			byGroup[group] = append(byGroup[group], n)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		if problem := w.equalShared(group, byGroup[group]); problem != "" {
			return problem
		}
	}
	return ""
}
