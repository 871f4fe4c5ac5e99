package sim

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/core"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Crash kills the process of a node. Its kernel closes the connections.
func (w *World) Crash(n *Node) {
	w.Log("%s is killed", n)
	n.end(false)
}

// PowerOff turns the host of a node off. The connections end without any message.
func (w *World) PowerOff(n *Node) {
	w.Log("%s loses power", n)
	n.powerOff = true
	n.end(false)
	n.host.off = true
}

// Restart starts a new process on the host of a node that has ended.
func (w *World) Restart(n *Node) *Node {
	if n.Living() {
		panic("sim: Restart of a node that has not ended")
	}
	return w.StartOn(n.host)
}

// Pause stops a process without ending it, like SIGSTOP. Its kernel accepts connections and stores what arrives.
func (w *World) Pause(n *Node) {
	if n.state == running {
		w.Log("%s is paused", n)
		n.state = paused
		w.changes++
		n.wakes++ // cancels its timer
	}
}

// Resume continues a paused process. It processes everything that has arrived.
func (w *World) Resume(n *Node) {
	if n.state != paused {
		return
	}
	w.Log("%s continues with %d waiting inputs", n, len(n.inbox))
	w.changes++
	n.state, n.resumed, n.wakeAt, n.freeAt = running, w.now, time.Time{}, w.now
	if len(n.inbox) == 0 || w.chance(0.5) {
		n.inbox = append([]waiting{{protocol.Wake{}, w.now}}, n.inbox...)
	}
	n.processInbox()
}

// Slow sets the time that a node needs for each input; 0: none.
func (w *World) Slow(n *Node, perStep time.Duration) {
	n.perStep = perStep
	if perStep == 0 {
		n.fastAt = w.now
	}
}

// Leave lets a node leave the cluster.
func (w *World) Leave(n *Node) {
	w.Log("%s leaves", n)
	n.leaving = true
	n.give(protocol.Leave{})
}

// OnContactsWanted sets the function that is called when a node asks discovery for contacts.
func (w *World) OnContactsWanted(do func(*Node)) { w.discover = do }

// Contacts gives a node the result of discovery.
func (n *Node) Contacts(addrs ...string) {
	list := make([]protocol.Contact, len(addrs))
	for i, a := range addrs {
		list[i].Addrs = []string{a}
	}
	n.give(protocol.Contacts{Contacts: list})
}

// Update changes the tags, groups and drain state of a node.
func (n *Node) Update(in protocol.UpdateSelf) {
	in.Zone, in.Streams, in.Handlers = n.host.zone, 0xffff, []string{method}
	in.Tags = append(in.Tags, n.groupTags()...)
	n.give(in)
}

// Addr returns the address of the node.
func (n *Node) Addr() string { return n.host.addr }

// Host returns the host of the process.
func (n *Node) Host() *Host { return n.host }

// Living reports whether the process has not ended. It can be paused.
func (n *Node) Living() bool { return n.state != dead }

// Leaving reports whether Leave was called for the node.
func (n *Node) Leaving() bool { return n.leaving }

// Linked returns the node at the other end of each connection, beginning with the oldest connection.
func (n *Node) Linked() []*Node {
	all := make([]*Node, len(n.links))
	for i, l := range n.links {
		all[i] = l.conn.ends[1-l.side].node
	}
	return all
}

// Core returns the state of the node, which callers must not change. It is nil for a Hostile.
func (n *Node) Core() *core.Core { return n.core }
