package sim

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Hostile is a process that has the key of the cluster and completes handshakes, but sends any messages. It has no core, and
// is not a member.
type Hostile struct {
	*Node
	Refused int // number of failed dials

	onUp map[uint64]func(protocol.LinkID) // by the tag of the dial
}

// Hostile starts a hostile process on a new host.
func (w *World) Hostile() *Hostile {
	e := &Hostile{Node: w.newNode(w.AddHost("")), onUp: map[uint64]func(protocol.LinkID){}}
	e.react = e.received
	w.checks.started(e.Node)
	return e
}

// Self returns the data that the process sends about itself.
func (e *Hostile) Self() protocol.PeerInfo { return e.info() }

// Says opens a link to a node and sends messages in the given order.
func (e *Hostile) Says(to *Node, kind protocol.LinkKind, messages ...protocol.Message) {
	e.SaysSlowly(to, kind, 0, messages...)
}

// SaysSlowly is Says with a pause between the messages.
func (e *Hostile) SaysSlowly(to *Node, kind protocol.LinkKind, pause time.Duration, messages ...protocol.Message) {
	w := e.world
	tag := protocol.DialTag(protocol.OwnerViews, uint64(len(e.onUp)+1))
	e.onUp[tag] = func(link protocol.LinkID) {
		for i, m := range messages {
			w.After(time.Duration(i)*pause, func() { w.send(e.Node, link, m) })
		}
	}
	w.dial(e.Node, protocol.Dial{Tag: tag, Kind: kind, Addrs: []string{to.Addr()}, Timeout: time.Second})
}

// received handles the inputs of the process.
func (e *Hostile) received(in protocol.Input) {
	switch in := in.(type) {
	case protocol.LinkUp:
		if send := e.onUp[in.Tag]; in.Dialed && send != nil {
			send(in.Link)
		}
	case protocol.DialFailed:
		e.Refused++
	default:
	}
}
