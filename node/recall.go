package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/chance"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/node/health"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// The only seed of a cluster learns nothing from its sources after a restart. The others look for it at its old
// address, so at a new one it would act alone until they resolve its name again. It dials its saved members instead.

// recalledMax is the number of saved members that a seed dials, all at once. One living member is enough.
const recalledMax = 32

// hasOnlySeeds reports whether the node has sources, and none lists all nodes.
func (n *Node) hasOnlySeeds() bool {
	return len(n.sources) > 0 && !slices.ContainsFunc(n.sources, func(s discovery.Source) bool { return !s.SelfOptional })
}

// isOnlySeed reports whether the node is alone, and its sources have answered without naming another node. former has
// its addresses before the restart, which DNS can still return.
func (n *Node) isOnlySeed(s life.Search, former []string) bool {
	isOther := func(c discovery.Explained) bool {
		_, err := n.finder.LastDial(c.Key)
		isSelf := errors.Is(err, discovery.ErrLedBack) || slices.Contains(former, c.Addrs[0]) || n.isOwnLoopback(c)
		return c.IsAwaited() && health.IsOtherNode(c) && !isSelf
	}
	return s.Members <= 1 && len(s.Pending) == 0 && !slices.ContainsFunc(n.found().Candidates, isOther)
}

// isOwnLoopback reports whether a host name leads to this node's port on loopback, as a machine's name does on Debian.
func (n *Node) isOwnLoopback(c discovery.Explained) bool {
	at, err := netip.ParseAddrPort(c.Addrs[0])
	own, _ := netip.ParseAddrPort(n.mesh.Addr().String()) // after an error, the port matches none
	return err == nil && c.Host != "" && at.Addr().IsLoopback() && at.Port() == own.Port()
}

// recall makes contacts of the addresses of saved members, and dials them.
func (n *Node) recall(ctx context.Context, saved [][]string) {
	chance.From(ctx).For("recall").Rand().Shuffle(len(saved), func(i, j int) { saved[i], saved[j] = saved[j], saved[i] })
	saved = saved[:min(len(saved), recalledMax)]
	n.log.Info("discovery names no other node; connecting to the saved members", "members", len(saved))
	n.finder.Recall(saved)
	var searched protocol.Searched
	for _, addrs := range saved {
		searched.Recalled = append(searched.Recalled, protocol.Contact{Addrs: addrs})
	}
	n.mesh.Submit(searched)
}

// absentContacts returns the addresses of the instances that only the roll has.
//
// All sidecars restart, and the seeds come last. The others have failed to reach them, and their pauses have grown.
// Until their next attempt, the calls of the seeds would fail for these instances.
func absentContacts(table *instances.Table) (contacts []protocol.Contact) {
	for _, m := range table.Roll.Recalled {
		if i := table.Named(m.Entry.Name); i != nil && i.Member == m && !i.IsListed() && len(m.Entry.Addrs) > 0 {
			contacts = append(contacts, protocol.Contact{Addrs: m.Entry.Addrs})
		}
	}
	return contacts
}
