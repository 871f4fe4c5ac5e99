package core

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/plumtree"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// direct has what the core needs to send the messages of topics to each member itself, see plumtree.PublishDirect.
type direct struct {
	members []*protocol.Entry // the others; nil if there are too many, or one is too old
	targets []plumtree.Target // reused for each message
	dialAt  time.Time         // missing links are not opened before
}

// redialAfter is the least time between two attempts to open the missing links.
const redialAfter = 5 * time.Second

// setMembers is called with the other living members.
func (d *direct) setMembers(living []*protocol.Entry, most int) {
	d.members = nil
	isOld := func(e *protocol.Entry) bool { return e.VersionMax < protocol.VersionDirect }
	if len(living) < most && !slices.ContainsFunc(living, isOld) {
		d.members = slices.Clone(living)
	}
}

// publish broadcasts a message of a topic.
func (c *Core) publish(now time.Time, in protocol.Publish) {
	stream := protocol.TopicStream(in.Body.Method)
	if in.Skip {
		c.tree.Skip(stream)
	}
	id, refused := c.tree.PublishDirect(now, stream, in.Body, c.linksToAll(now), &c.inner)
	c.inner.Add(protocol.Published{Ref: in.Ref, ID: id, Err: refused})
}

// linksToAll returns a link to each other member of a small cluster. If one is missing, it opens it and returns none.
func (c *Core) linksToAll(now time.Time) []plumtree.Target {
	d := &c.direct
	d.targets = d.targets[:0]
	var missing protocol.KeepOpen
	for _, e := range d.members {
		link, ok := c.views.Link(e.ID)
		if pooled, _ := c.pool.entries.Get(e.ID); !ok && pooled != nil && pooled.link != 0 {
			link, ok = pooled.link, true
			pooled.used, pooled.keep = now, true
		}
		if ok {
			d.targets = append(d.targets, plumtree.Target{Link: link, Peer: e.ID})
		} else {
			missing.Peers = append(missing.Peers, e.Info())
		}
	}
	if len(missing.Peers) == 0 {
		return d.targets
	}
	if !now.Before(d.dialAt) {
		d.dialAt = now.Add(redialAfter)
		c.keepOpen(now, missing)
	}
	return nil
}

// receiveBroadcast passes a message to the tree. Outside of the active view, only the pooled link of a member can carry
// one. Over such a link, no member list arrives. So this node might not learn that the sender replaces an earlier
// process, and would deliver the messages of both in the wrong order.
func (c *Core) receiveBroadcast(now time.Time, l *link, m protocol.Message) {
	mayBeSide := l.kind == protocol.LinkPool && c.dir.Member(l.peer.ID) != nil
	isSide := mayBeSide && c.tree.AdmitSide(plumtree.Target{Link: l.id, Peer: l.peer.ID}, m)
	if !l.active && !isSide {
		c.inner.Add(protocol.Ignored{Why: "broadcast_from_non_neighbor", Peer: l.peer.ID})
		return
	}
	if isSide {
		c.pool.used(now, l.peer.ID, l.id, true)
	}
	c.tree.Receive(now, l.id, l.peer.ID, m, &c.inner)
}
