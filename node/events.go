package node

import (
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Handle passes the events of the overlay on. It implements overlay.Handler. rpc gets all events. Discovery gets the changes of
// members, and whether this node has no peers.
func (n *Node) Handle(out protocol.Output) {
	if d, ok := out.(protocol.Deliver); ok && n.relay.deliver(&d) {
		return // a message between sidecars, not for applications
	}
	if d, ok := out.(protocol.Dispatch); ok && n.doctor.WantsStats(&d) {
		return
	}
	if copied, ok := out.(protocol.SharedCopied); ok {
		n.saver.Handle(copied)
		return
	}
	if resumed, ok := out.(protocol.Resumed); ok {
		n.saver.HandleResumed(resumed)
		return
	}
	if written, ok := out.(protocol.StateWritten); ok && n.recoverer.written(written) {
		return
	}
	if changed, ok := out.(protocol.SharedChanged); ok {
		changed.Entries = n.recoverer.takeMarks(changed.Entries)
		out = changed
	}
	n.calls.Handle(out)
	switch out := out.(type) {
	case protocol.Fatal:
		n.nameInUse.Store(out.IsNameInUse)
	case protocol.MembersChanged:
		n.recoverer.membersChanged()
		for _, c := range out.Changes {
			n.memberChanged(c)
			n.noteOwnChange(c)
		}
	case protocol.Joining:
		n.life.Received(out.Members, out.Full)
	case protocol.StateSynced:
		n.life.Synced(out.First)
	case protocol.Gone:
		n.logUnconfirmed(out.Unconfirmed)
		n.recoverer.isHandedOver.Store(!out.Unconfirmed.HasOwn)
	case protocol.ContactsWanted:
		n.finder.Isolated(true)
	case protocol.NeighborUp:
		n.finder.Isolated(false)
	default:
	}
}

// dialed reports to discovery how a connection attempt ended. id is the node that was reached. From this, discovery learns which
// addresses lead to this node, and which ones it should not try for a while.
func (n *Node) dialed(addr string, id peer.ID, err error) {
	if id == n.mesh.Self().ID && n.mesh.Owns(addr) {
		n.finder.Own(addr)
	}
	reached := ""
	if err == nil {
		reached = id.String()
	}
	n.finder.Dialed(addr, reached, err)
}

// memberChanged reports a change of a member to discovery.
func (n *Node) memberChanged(c protocol.MemberChange) {
	id := c.Member.Entry.ID.String()
	// A removed instance must not fail calls. A new one must count before its sidecar can stop, and must not be
	// forgotten for an old list. A source that has failed probably works again if a member has found this node.
	mayBeRemoved := c.Kind == protocol.ChangeLeft || (c.Kind == protocol.ChangeUpdated && c.Member.Entry.Draining)
	isUpOrDown := (c.Kind == protocol.ChangeUp || c.Kind == protocol.ChangeDown) && c.Member.Entry.ID != n.mesh.Self().ID
	if mayBeRemoved || (isUpOrDown && !n.finder.Knows(c.Member.Entry.Addrs)) {
		n.finder.RefreshInventory()
	}
	switch c.Kind {
	case protocol.ChangeUp, protocol.ChangeUpdated:
		n.finder.Up(id, c.Member.Entry.Addrs)
	case protocol.ChangeDown:
		n.finder.Down(id)
	case protocol.ChangeLeft:
		n.finder.Left(id)
	default: // discovery keeps the addresses of suspected members
	}
}

// HandleCalls implements overlay.Handler.
func (n *Node) HandleCalls(events []protocol.Output) { n.calls.HandleCalls(events) }
