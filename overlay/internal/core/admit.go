package core

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/directory"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// held is a Join or Neighbor that waits until the directory knows whether the node may have its name.
type held struct {
	link  protocol.LinkID
	self  protocol.PeerInfo
	msg   protocol.Message
	until time.Time
}

const (
	holdFor = 1500 * time.Millisecond // longer than the probe of another process with the name
	holdMax = 64
)

// request handles a Join or Neighbor. It passes the request to the views if no other living process has the name.
func (c *Core) request(now time.Time, l *link, self protocol.PeerInfo, msg protocol.Message) {
	switch {
	case l.kind != protocol.LinkOverlay:
		c.inner.Add(protocol.Ignored{Why: "neighbor_message_on_wrong_link", Peer: l.peer.ID})
		return
	case self.ID != l.peer.ID || self.Name != l.peer.Name: // differs from the handshake
		c.inner.Add(protocol.Ignored{Why: "request_with_wrong_node_id", Peer: l.peer.ID})
		return
	}
	switch decision, holder := c.dir.Admit(now, self, &c.inner); decision {
	case directory.Admitted:
		c.views.Receive(now, l.id, l.peer.ID, msg, &c.inner)
	case directory.Undecided:
		if len(c.held) < holdMax {
			c.held = append(c.held, held{l.id, self, msg, now.Add(holdFor)})
		} else {
			c.refuse(l.id, protocol.RefuseFull)
		}
	case directory.NameInUse:
		c.refuse(l.id, protocol.RefuseNameInUse, holder)
	case directory.Superseded:
		c.refuse(l.id, protocol.RefuseSuperseded)
	}
}

// refuse sends a Refuse. holder is the process that has the name, if that is the reason.
func (c *Core) refuse(id protocol.LinkID, why protocol.RefuseWhy, holder ...protocol.PeerInfo) {
	c.inner.Add(protocol.Send{Link: id, Msg: protocol.Refuse{Why: why, Peers: holder}})
	c.inner.Add(protocol.Hangup{Link: id, Why: why.String(), Flush: true})
}

// retryHeld handles the waiting requests again.
func (c *Core) retryHeld(now time.Time) {
	waiting := c.held
	c.held = nil
	for _, h := range waiting {
		l := c.links[h.link]
		switch {
		case l == nil:
		case !now.Before(h.until):
			c.refuse(h.link, protocol.RefuseFull)
		default:
			c.request(now, l, h.self, h.msg)
			if n := len(c.held); n > 0 && c.held[n-1].link == h.link {
				c.held[n-1].until = h.until
			}
		}
	}
}

func (c *Core) heldDeadline() time.Time {
	var next time.Time
	for _, h := range c.held {
		next = deadline.Earliest(next, h.until)
	}
	return next
}

// refused handles a Refuse that reports another process with this node's name. A node with peers is a member and
// ignores it.
func (c *Core) refused(now time.Time, m protocol.Refuse) {
	name := m.Why == protocol.RefuseNameInUse || m.Why == protocol.RefuseSuperseded
	if name && len(m.Peers) > 0 && len(c.views.Active()) == 0 && c.leave.stage == leaveNot {
		c.dir.NameTaken(now, m.Peers[0], &c.inner)
	}
}
