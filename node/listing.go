package node

import (
	"cmp"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
)

// membersFile returns the path at which a node saves its members, or an empty string. It prefers places that outlast a
// restart of the machine.
func membersFile(c config.Config) string {
	switch {
	case c.State.Folder != "":
		return filepath.Join(c.State.Folder, "members")
	case c.Discovery.CacheFile != "":
		return c.Discovery.CacheFile + ".members"
	case c.API.Socket != "":
		return c.API.Socket + ".members"
	default:
		return ""
	}
}

// withoutLeft removes the addresses that discovery only keeps, and whose last member has left. The member list also
// knows those that left before this node learned of them.
func withoutLeft(found discovery.Snapshot, roster *protocol.Roster) discovery.Snapshot {
	if !slices.ContainsFunc(found.Candidates, func(c discovery.Explained) bool { return c.Kept }) {
		return found
	}
	holders := protocol.HoldersOf(roster)
	found.Candidates = slices.DeleteFunc(slices.Clone(found.Candidates), func(c discovery.Explained) bool {
		reached, _ := peer.Parse(c.Node) // it is empty if no node has responded
		m := cmp.Or(holders[c.Addrs[0]], roster.Get(reached))
		return c.Kept && !c.Alive && m != nil && m.Status == protocol.StatusLeft
	})
	return found
}

// voterList returns what discovery knows about the nodes that count for the majority. The caller must not change it.
func (n *Node) voterList() discovery.Snapshot { return withoutLeft(n.found(), n.mesh.Roster()) }

// listing returns what discovery knows now about the size of the cluster.
func (n *Node) listing(sources []discovery.Source) rpc.Listing {
	l := listingOf(sources, n.voterList())
	// The snapshot can be older than the source's first answer, and then does not count the listed nodes yet.
	l.HasAllMembers = l.All > 0 && n.finder.HasAllMembers()
	return l
}

// listingOf returns what the sources report about the size of the cluster. Those that list all nodes are needed for
// that. Without such a source, any answer will do.
func listingOf(sources []discovery.Source, found discovery.Snapshot) (l rpc.Listing) {
	hasComplete := slices.ContainsFunc(sources, func(s discovery.Source) bool { return !s.SelfOptional })
	answered, unresolved, seedLists := false, 0, map[string]time.Time{}
	for i, s := range sources {
		health := found.Sources[i]
		if s.SelfOptional && s.ListenFor == 0 {
			seedLists[s.Name] = health.LastSuccess
		}
		if health.State == discovery.StateFailing {
			unresolved = max(unresolved, cmp.Or(health.Entries, s.Entries))
		}
		isEmpty := !health.LastSuccess.IsZero() && health.Listed == 0
		notFound := health.State == discovery.StateFailing && health.LastClass == discovery.NotFound
		if (isEmpty && !s.SelfOptional) || (notFound && health.LastSuccess.IsZero()) {
			l.Empty = append(l.Empty, s.Name)
		}
		if hasComplete && s.SelfOptional {
			continue
		}
		l.Silent = append(l.Silent, s.Name)
		answered = answered || notFound || !health.LastSuccess.IsZero()
	}
	if answered {
		l.Silent = nil
	}
	if answered && hasComplete {
		l.All = found.Listed() + 1 + countUnresolved(sources, found)
	}
	l.Seeds, l.SeedsAlive, l.SeedsClosed = countSeeds(found.Candidates, seedLists)
	l.Seeds = max(l.Seeds, unresolved) // a name without an address is a node, too
	return l
}

// countUnresolved returns the number of other nodes that a complete list has only under a name without an address.
// SRV targets do not count once any complete list has an address, because they can be those of retired machines.
func countUnresolved(sources []discovery.Source, found discovery.Snapshot) (n int) {
	hasAddress := false
	for i, s := range sources {
		hasAddress = hasAddress || (!s.SelfOptional && found.Sources[i].Listed > 0)
	}
	for _, s := range found.Sources {
		if hasAddress && len(s.Addressless) > 0 {
			continue
		}
		n = max(n, s.Unresolved) // two sources can have the same name
	}
	isSelf := func(c discovery.Explained) bool { return c.Use == discovery.UseSelf || c.Use == discovery.UseLedBack }
	if n > 0 && !slices.ContainsFunc(found.Candidates, isSelf) {
		n--
	}
	return n
}

// countSeeds returns the number of nodes that some sources list, with this node, how many of them are alive, and at how
// many no sidecar runs. answeredAt has the time of the last answer of each such source. Only that answer counts,
// because discovery keeps the addresses that have disappeared from an incomplete list.
func countSeeds(candidates []discovery.Explained, answeredAt map[string]time.Time) (seeds, alive, closed int) {
	type entry struct {
		v4, v6, alive, closed int
		self                  bool
	}
	entries := map[string]entry{} // by host name and port, or by address
	for _, c := range candidates {
		lists := func(e discovery.Evidence) bool {
			at, isSeedList := answeredAt[e.Source]
			return isSeedList && e.Withdrawn.IsZero() && !e.Last.Before(at)
		}
		if !slices.ContainsFunc(c.Evidence, lists) {
			continue
		}
		key := c.Addrs[0]
		if _, port, err := net.SplitHostPort(key); err == nil && c.Host != "" {
			key = net.JoinHostPort(c.Host, port)
		}
		e := entries[key]
		if strings.HasPrefix(c.Addrs[0], "[") {
			e.v6++
		} else {
			e.v4++
		}
		self := c.Use == discovery.UseSelf || c.Use == discovery.UseLedBack
		if self || c.Alive {
			e.alive++
		} else if failed, ok := errors.AsType[*overlay.DialError](c.DialErr); ok && failed.NoNode() {
			e.closed++
		}
		e.self = e.self || self
		entries[key] = e
	}
	seeds, alive = 1, 1
	for _, e := range entries {
		nodes := max(e.v4, e.v6) // a node can have an address of each IP version
		reached := min(e.alive, nodes)
		if e.self {
			nodes, reached = nodes-1, reached-1
		}
		seeds, alive, closed = seeds+nodes, alive+reached, closed+min(e.closed, nodes-reached)
	}
	return seeds, alive, closed
}
