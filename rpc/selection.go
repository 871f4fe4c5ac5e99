package rpc

import (
	"fmt"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// selectionOf translates the selector of a request for the overlay, except for its sample.
func selectionOf(l *members.List, t *starlingv1.Selector) (protocol.Selector, *api.Error) {
	sel := protocol.Selector{
		Zone: t.GetZone(), Group: t.GetGroup(), Handler: t.GetHandler(), Tags: protocol.TagList(t.GetTags()), NotSelf: t.GetExcludeSelf(),
		Draining: true, // see newOrder
	}
	if n := len(t.GetNodes()); n > protocol.MaxSelectIDs {
		return sel, api.Errorf(api.BadRequest, "targets.nodes has %d entries; the limit is %d", n, protocol.MaxSelectIDs)
	}
	if over := sel.Excess(); len(over) > 0 {
		return sel, api.Errorf(api.BadRequest, "targets.%s %s", over[0].Field, over[0])
	}
	seen := make(map[int]bool, len(t.GetNodes()))
	for _, node := range t.GetNodes() {
		i, err := l.Select(node)
		if err != nil {
			return sel, err
		}
		if !seen[i] {
			seen[i] = true
			sel.IDs = append(sel.IDs, l.Roster.Members[i].Entry.ID)
		}
	}
	return sel, nil
}

// selectOwner returns the index of the member that owns a key, among the members of its group that serve the method. An empty group or
// method means all members.
func selectOwner(l *members.List, key *starlingv1.Key, method string) (int, *api.Error) {
	sel := protocol.Selector{Group: key.GetGroup(), Handler: method}
	if api.BuiltIn(method) {
		sel.Handler = "" // all members serve it
	}
	i := l.Owner(&sel, key.GetKey())
	if i < 0 {
		return -1, api.Errorf(api.NoOwner, "no member can own the key: no alive member%s%s", quoted(" of the group ", key.GetGroup()), quoted(" serves the method ", sel.Handler))
	}
	return i, nil
}

func quoted(before, name string) string {
	if name == "" {
		return ""
	}
	return before + fmt.Sprintf("%.40s", name)
}
