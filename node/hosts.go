package node

import (
	"slices"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// Discovery knows only addresses, and package instances also matches host names with members. This file passes that
// match to the majority, the join and the checks, so that they count like calls.

func hostOf(listed *discovery.ListedHost) instances.Host {
	h := instances.Host{Name: listed.Name, Keys: listed.Keys, IsAddressless: listed.Addressless}
	if len(h.Keys) == 0 {
		h.Unresolved = &instances.Record{
			Key: h.Name, Addrs: []string{h.Name}, Labels: listed.Labels, Zone: listed.Labels[discovery.LabelZone],
			Listed: listed.Required, Since: listed.Since, IsUnresolved: true,
			Trouble: "the host name does not resolve",
		}
	}
	return h
}

// found returns what discovery has found. The caller must not change it.
func (n *Node) found() discovery.Snapshot {
	found := n.finder.Shared()
	if !n.finder.HasHosts() {
		return found
	}
	table := n.calls.Instances()
	found.Candidates = slices.Clone(found.Candidates)
	for at := range found.Candidates {
		c := &found.Candidates[at]
		switch i := table.MatchedByName(c.Key); {
		case i == nil:
		case i.Member.Entry.ID == table.Roster.Self:
			c.Use = discovery.UseSelf
		case i.Member.TakesPart():
			c.Alive = true
		}
	}
	return found
}

// namedDiscovery is discovery for the member list. A member that is listed by name must not be forgotten.
type namedDiscovery struct {
	*discovery.Manager

	node *Node
}

// Withdrawn is like that of the Manager, but false for a member that is listed by name, and true for a retired one.
func (d namedDiscovery) Withdrawn(addrs []string) bool {
	return (d.Manager.Withdrawn(addrs) || d.isRetired(addrs)) && !d.listsByName(addrs)
}

func (d namedDiscovery) isRetired(addrs []string) bool {
	hasAddrs := func(m *protocol.Member) bool { return slices.Equal(m.Entry.Addrs, addrs) }
	return slices.ContainsFunc(d.node.retired(), hasAddrs) && !slices.ContainsFunc(addrs, d.Lists)
}

// Knows is like that of the Manager, but true for a member that is listed by name.
func (d namedDiscovery) Knows(addrs []string) bool {
	return d.Manager.Knows(addrs) || d.listsByName(addrs)
}

func (d namedDiscovery) listsByName(addrs []string) bool {
	return d.HasHosts() && d.node.calls.Instances().ListsByName(addrs)
}
