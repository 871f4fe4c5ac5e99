package core

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/state"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A new node has the members when a peer with complete entries has sent its member list, and the entries when such a peer has sent them.
// If no such node exists, the oldest of the new nodes is complete, and the others copy from it.

// requestAgain is the time after which a new node requests the member list again.
const requestAgain = time.Second

// joining is the progress of a new node, until the entries that all nodes have are complete.
type joining struct {
	search protocol.Searched
	began  time.Time // of the last change of the peers
	at     time.Time // when to look at the peers again; zero: not before the next event

	source    protocol.LinkID // the peer that was asked for its member list
	requested time.Time
	listed    bool // it has sent the list
	members   bool // Joining.Members was reported
}

// hurryJoin is called when a new node has a new peer, or news from discovery.
func (c *Core) hurryJoin(now time.Time) {
	if c.state.Common.IsSyncing() {
		c.join.began, c.join.at = now, now
	}
}

// searched handles the result of discovery.
func (c *Core) searched(now time.Time, in protocol.Searched) {
	if c.join.search = in; in.Done {
		c.hurryJoin(now)
	}
	if in.NamesNobody {
		c.state.ExpectNobody(now, &c.inner)
	}
	if !c.state.Common.IsSyncing() {
		c.probeContacts(in.Open)
	}
	if c.leave.stage == leaveNot {
		for _, contact := range in.Recalled {
			c.heal.dial(&target{key: contact.Addrs[0], addrs: contact.Addrs}, &c.inner)
		}
	}
}

func (c *Core) probeContacts(contacts []protocol.Contact) {
	if c.leave.stage != leaveNot {
		return
	}
	for _, contact := range contacts {
		t := target{key: contact.Addrs[0], addrs: contact.Addrs}
		if len(c.heal.probes) < probesMax && !slices.ContainsFunc(c.heal.probes, func(p probe) bool { return p.key == t.key }) {
			c.heal.dial(&t, &c.inner)
		}
	}
}

// noteRecords is called with each message of the directory that was handled.
func (c *Core) noteRecords(id protocol.LinkID, msg protocol.Message) {
	if m, ok := msg.(protocol.SyncRecords); ok && !m.More && id == c.join.source {
		c.join.listed = true
	}
}

// progressJoin is called after each step.
func (c *Core) progressJoin(now time.Time) {
	j, common := &c.join, c.state.Common
	if !common.IsSyncing() || c.leave.stage != leaveNot {
		j.at = time.Time{}
		return
	}
	c.onlyCalls = false
	if !j.members {
		c.fetchMembers(now)
	}
	switch {
	case j.members && common.HasCopied():
		c.state.Complete(now, &c.inner)
	case !deadline.Due(now, j.at):
	case c.isFirst():
		c.haveMembers(now)
		c.state.Complete(now, &c.inner)
	case c.views.Degree() == 0:
		j.at = time.Time{}
	default:
		j.at = state.SyncAgain(now, j.began)
		common.PullFromAll(now, &c.inner)
	}
}

// fetchMembers requests the member list of a peer that is complete. A list that the peer sent earlier can be from a time when it was not.
func (c *Core) fetchMembers(now time.Time) {
	j := &c.join
	l := c.links[j.source]
	switch {
	case !c.dir.Synced(): // the directory is fetching a list itself, and only the difference will be needed
	case l == nil || !l.active || !j.listed && now.Sub(j.requested) >= requestAgain:
		if j.source, j.requested, j.listed = c.state.Common.Source(), now, false; j.source != 0 {
			c.dir.RequestRecords(now, j.source, &c.inner)
		}
	case j.listed && c.dir.HasName() && c.dir.Member(l.peer.ID) != nil:
		c.haveMembers(now)
	}
}

func (c *Core) haveMembers(now time.Time) {
	c.join.members = true
	c.state.SyncGroups(now)
	c.inner.Add(protocol.Joining{Members: true})
}

// isFirst reports whether no complete node exists, and this node is the one to begin. If it lacks only the result of some contacts, it
// connects to them, because the views stop to do so when they have enough peers.
func (c *Core) isFirst() bool {
	peers := c.views.Active()
	for _, id := range peers {
		if !c.dir.HasName() || c.dir.Member(id) == nil {
			return false
		}
	}
	if !c.state.Common.IsFirst(c.dir) {
		return false
	}
	if !c.cfg.AwaitSearch {
		return len(peers) > 0
	}
	if len(peers) > 0 {
		c.probeContacts(c.join.search.Open)
	}
	c.join.search.Open = nil
	return c.join.search.Done
}

// probed is called when a probe has reached a node. New nodes that have started together can form separate clusters at first, and
// so does a restarted node that has no contacts.
func (c *Core) probed(now time.Time, who protocol.PeerInfo) {
	if c.cfg.AwaitSearch && c.dir.Member(who.ID) == nil {
		c.views.Bridge(now, who, &c.inner)
	}
}
