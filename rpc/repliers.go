package rpc

import (
	"github.com/starlingmesh/starling/internal/api/instances"
	"github.com/starlingmesh/starling/overlay/peer"
)

// repliers remembers how the successful results of living members are labeled. That changes only with the table of
// instances, so calls among healthy members do not consult the table for each result.
type repliers struct {
	table *instances.Table
	byID  map[peer.ID]label // at most the members of table
}

// label has the fields of a result that describe its node.
type label struct{ id, name, state string }

// of returns the label of a node for a call, or false unless the call's table has the node as a living member.
func (r *repliers) of(c *call, node peer.ID) (label, bool) {
	if c.table == nil {
		return label{}, false
	}
	if r.table != c.table {
		*r = repliers{table: c.table, byID: map[peer.ID]label{}}
	}
	if l, isKnown := r.byID[node]; isKnown {
		return l, true
	}
	i := c.table.Named(nodeName(c.table.Roster, node))
	if i == nil || i.Member == nil || i.Member.Entry.ID != node || !i.IsLiving(c.started) {
		return label{}, false
	}
	r.byID[node] = label{node.String(), i.Name, string(i.State(c.started))}
	return r.byID[node], true
}
