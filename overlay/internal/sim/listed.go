package sim

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// AskListed calls all nodes as package rpc does if discovery lists each host. It names the members that can run the
// call, and reports "executed: no" for all other names on the list.
func (n *Node) AskListed(budget time.Duration, size int) *Call {
	all := protocol.Selector{Draining: true}
	in := protocol.StartCall{Select: protocol.Selector{IDs: []peer.ID{}, Draining: true}, Among: &all, Budget: budget}
	members := n.membersByName()
	var unasked []string
	for _, name := range n.world.listedNames() {
		m := members[name]
		switch {
		case m == nil: // no ID could exclude it
			in.Among = nil
			unasked = append(unasked, name)
		case m.IsTarget(n.clock()):
			in.Select.IDs = append(in.Select.IDs, m.Entry.ID)
		default:
			in.Absent = append(in.Absent, m.Entry.ID)
			unasked = append(unasked, name)
		}
	}
	if len(unasked) == 0 { // the member list alone has the same targets
		in = protocol.StartCall{Select: all, Budget: budget}
	}
	return n.ask(in, size, unasked)
}

// listedNames returns the names of all hosts, each once.
func (w *World) listedNames() (names []string) {
	for _, h := range w.hosts {
		names = append(names, h.name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// membersByName returns the process that stands for each name: a target of calls if there is one, or else the newest.
func (n *Node) membersByName() map[string]*protocol.Member {
	now := n.clock()
	byName := map[string]*protocol.Member{}
	for _, m := range n.core.Roster().Members {
		switch other := byName[m.Entry.Name]; {
		case other == nil, m.IsTarget(now) && !other.IsTarget(now):
			byName[m.Entry.Name] = m
		case m.IsTarget(now) == other.IsTarget(now) && m.Entry.Started > other.Entry.Started:
			byName[m.Entry.Name] = m
		}
	}
	return byName
}
