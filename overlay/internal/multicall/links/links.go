// Package links lists the connections over which a node sends calls, and computes the age of the messages that
// arrive over them. The parts of multicall share it. It does not open or close connections.
//
// A call carries the time that remains until its deadline, not the deadline, because the clocks of two nodes differ.
// The receiver subtracts the time that the message was on its way:
//
//	node A sends a call over a link: remaining 1000 ms
//	the connection stalls for 300 ms
//	node B receives the call; Age returns 300 ms, so that its handler gets 700 ms
package links

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Link is an open connection to another node.
type Link struct {
	ID       protocol.LinkID
	Node     peer.ID
	draining bool // no new calls go over it
	clock    *clock
}

// RTT returns the latest round-trip time of the link, or 0 if it was not measured yet.
func (l Link) RTT() time.Duration { return l.clock.rtt }

// BaseRTT returns about the shortest recent round-trip time, which is that of the network without any load.
func (l Link) BaseRTT() time.Duration { return l.clock.doubt }

// BusyUntil returns until when the link counts as busy, see protocol.LinkBusy.
func (l Link) BusyUntil() time.Time { return l.clock.busyUntil }

// Table has the open connections of one node. It is not safe for concurrent use.
type Table struct {
	Level overload.Level // that this node sees

	started   time.Time
	clocks    map[protocol.LinkID]*clock // of every open connection
	neighbors []Link                     // links of the active view, in the order in which they were added
	pooled    []Link                     // connections to other nodes, on which this node may send
	busy      peer.Map[time.Time]        // by node: until when one of its connections is busy
}

// New returns an empty table. started is the zero of this node's clock.
func New(started time.Time) *Table {
	return &Table{started: started, clocks: map[protocol.LinkID]*clock{}}
}

// Open adds a connection of any kind. at is when it opened.
func (t *Table) Open(at time.Time, id protocol.LinkID) { t.clocks[id] = &clock{opened: at} }

// IsOpen reports whether a connection still exists.
func (t *Table) IsOpen(id protocol.LinkID) bool { return t.clocks[id] != nil }

// RTT returns the latest round-trip time of a connection, or 0 if it is not known.
func (t *Table) RTT(id protocol.LinkID) time.Duration {
	if c := t.clocks[id]; c != nil {
		return c.rtt
	}
	return 0
}

// BaseRTT returns the longest Link.BaseRTT of the neighbors.
func (t *Table) BaseRTT() (longest time.Duration) {
	for _, l := range t.neighbors {
		longest = max(longest, l.BaseRTT())
	}
	return longest
}

// SetBusy records that a connection to a node is busy.
func (t *Table) SetBusy(now time.Time, id protocol.LinkID, node peer.ID) {
	until := now.Add(protocol.BusyFor)
	t.clocks[id].busyUntil = until
	t.busy.DeleteFunc(func(_ peer.ID, end time.Time) bool { return end.Before(now) })
	t.busy.Put(node, until)
}

// NodeOf returns the node at the other end of a link over which this node sends calls, or zero.
func (t *Table) NodeOf(id protocol.LinkID) peer.ID {
	for _, l := range slices.Concat(t.neighbors, t.pooled) {
		if l.ID == id {
			return l.Node
		}
	}
	return peer.ID{}
}

// NodeBusyUntil returns until when any connection to a node counts as busy.
func (t *Table) NodeBusyUntil(node peer.ID) time.Time {
	until, _ := t.busy.Get(node)
	return until
}

// IsAnyBusy reports whether any connection is busy.
func (t *Table) IsAnyBusy(now time.Time) bool {
	return slices.ContainsFunc(t.busy.Values(), now.Before)
}

// Close removes a connection.
func (t *Table) Close(id protocol.LinkID) {
	is := func(l Link) bool { return l.ID == id }
	t.neighbors, t.pooled = slices.DeleteFunc(t.neighbors, is), slices.DeleteFunc(t.pooled, is)
	delete(t.clocks, id)
}

// AddNeighbor makes a connection a link of the active view. Calls that start later are forwarded over it.
func (t *Table) AddNeighbor(id protocol.LinkID, node peer.ID) {
	t.Drain(id, false)
	if !slices.ContainsFunc(t.neighbors, func(l Link) bool { return l.ID == id }) {
		t.neighbors = append(t.neighbors, Link{ID: id, Node: node, clock: t.clocks[id]})
	}
}

// Drain sets whether a link of the active view is draining: then no new calls go over it.
func (t *Table) Drain(id protocol.LinkID, draining bool) {
	for i := range t.neighbors {
		if t.neighbors[i].ID == id {
			t.neighbors[i].draining = draining
		}
	}
}

// AddPooled adds a connection to a node that is not in the active view.
func (t *Table) AddPooled(id protocol.LinkID, node peer.ID) {
	t.pooled = append(t.pooled, Link{ID: id, Node: node, clock: t.clocks[id]})
}

// Pooled returns the number of those connections.
func (t *Table) Pooled() int { return len(t.pooled) }

// Neighbors returns the links over which this node forwards calls.
func (t *Table) Neighbors() []Link {
	return slices.DeleteFunc(slices.Clone(t.neighbors), func(l Link) bool { return l.draining })
}

// Neighbor returns the link of the active view to a node, if there is one.
func (t *Table) Neighbor(node peer.ID) (Link, bool) { return find(t.neighbors, node) }

// To returns a link to a node: that of the active view, or else a pooled one.
func (t *Table) To(node peer.ID) (Link, bool) {
	if l, ok := t.Neighbor(node); ok {
		return l, true
	}
	return find(t.pooled, node)
}

func find(list []Link, node peer.ID) (Link, bool) {
	i := slices.IndexFunc(list, func(l Link) bool { return l.Node == node && !l.draining })
	if i < 0 {
		return Link{}, false
	}
	return list[i], true
}
