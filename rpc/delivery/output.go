package delivery

import (
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Output is something that the driver must do.
//
//sumtype:decl
type Output interface{ output() }

// Submit is an input for the overlay.
type Submit struct{ Input protocol.Input }

// Call lets the driver start the call of an [Outgoing] message, with more metadata. The driver does that because it needs the
// results.
type Call struct {
	Ref      uint64
	Meta     []protocol.Tag
	Canceled bool // no target has room, so the call is canceled at once
}

// Sent ends an [Outgoing] message that needs no call of the driver.
type Sent struct {
	Ref     uint64
	Refused string // why the overlay has not sent it; usually empty
}

// Pass gives a message to the applications. No sender waits for it. The method of the request is its address.
type Pass struct {
	From    peer.ID
	Request protocol.Request
}

// Execute gives a request to the applications. The driver submits its result.
type Execute struct{ Dispatch *protocol.Dispatch }

// Refuse ends a request with a result, without giving it to the applications.
type Refuse struct {
	ID       protocol.CallID
	Result   protocol.Result
	Messages int
}

// Lost reports messages to one address that will not be delivered.
type Lost struct {
	From    peer.ID
	Address string
	Count   uint64
	// IsFollowed means that each one had Outgoing.IsFollowed.
	IsFollowed bool
}

// MayBeLost reports that messages to some addresses may have been missed. An address must be in both sets.
type MayBeLost struct {
	Addresses AddressSet
	Streams   Streams
	Reason    string
	From      peer.ID // zero unless Count is set
	Count     uint64  // the number of lost broadcasts; 0 if it is not known

	HasLostSome bool // without a Count: broadcasts were lost while this node ran
}

// Unconfirmed reports casts of this node that their target has not confirmed, so that they may be lost.
type Unconfirmed struct {
	Node, Method string
	Messages     int
}

// Subscribed confirms a subscription for which [Machine.Subscribe] has returned a ticket.
type Subscribed struct{ Ticket uint64 }

// Moved reports that messages which had to wait may be able to start.
type Moved struct{}

// Announce reports that [Machine.Addresses] has changed. The driver publishes it in the entry of the node.
type Announce struct{}

// Count adds to a counter of the driver.
type Count struct {
	Name, Label string
	Messages    int
}

func (Submit) output()      {}
func (Call) output()        {}
func (Sent) output()        {}
func (*Pass) output()       {}
func (Execute) output()     {}
func (Refuse) output()      {}
func (Lost) output()        {}
func (MayBeLost) output()   {}
func (Unconfirmed) output() {}
func (Subscribed) output()  {}
func (Moved) output()       {}
func (Announce) output()    {}
func (Count) output()       {}
