package delivery

import (
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// broadcast is a message of this protocol that all nodes receive, in the stream of its address.
//
//sumtype:decl
type broadcast interface{ broadcast() }

// plain is a message of an application. The method of the request is its address.
type plain protocol.Request

// header takes the place of a message that travels in a call.
type header struct {
	address string
	ref     uint64 // is equal in the call
	size    int    // of the payload
	targets *targets

	isFollowed bool // see Outgoing.IsFollowed
}

// targets are the nodes that must expect the body of a header. They have names, so that the next process of a node reports a
// gap. nil stands for all nodes.
type targets struct {
	protocol.Selector // without IDs

	nodes []string
}

// ends reports that the calls of some headers have ended. A body that has not arrived is lost.
type ends struct {
	stream uint8
	refs   []uint64
}

// checkpoints has the state of some routes.
type checkpoints struct {
	stream uint8
	list   []checkpoint
}

// checkpoint ties a route to the order of the broadcasts of its topic.
type checkpoint struct {
	topic   string
	route   uint64
	epoch   uint64 // increases after each other broadcast of the topic; a routed message waits for its epoch
	settled uint64 // each message with a lower number has arrived or is lost
	kind    checkpointKind
}

type checkpointKind uint64

const (
	checkpointFinal    checkpointKind = iota // a broadcast of the topic can follow
	checkpointEnded                          // the route has ended
	checkpointRepeated                       // nothing depends on it, so a receiver that has stalled can first read the calls
)

// repeat is a routed message that a subscriber has not confirmed.
type repeat routed

func (*plain) broadcast()      {}
func (header) broadcast()      {}
func (ends) broadcast()        {}
func (checkpoints) broadcast() {}
func (repeat) broadcast()      {}

// signal is a message of this protocol that travels in a call of its own. Its reply is yes or no.
//
//sumtype:decl
type signal interface{ signal() }

// question asks whether a node has received the broadcasts up to some positions.
type question struct{ positions flow.Positions }

// hold slows down a sender for the queue of an application, or releases it.
type hold struct {
	flow.Notice

	queue       uint64
	application string
}

// survey asks whether a node subscribes to a busy topic.
type survey struct {
	topic string
	route uint64
}

// join asks for the messages of a route. The reply has the number of the next one.
type join survey

// routed is a message of an application that travels over a route. The reply no removes the node from the route.
type routed struct {
	route, epoch, number, settled uint64
	request                       protocol.Request
}

// unknownSignal is a signal of a later version.
type unknownSignal struct{}

func (question) signal()      {}
func (hold) signal()          {}
func (survey) signal()        {}
func (join) signal()          {}
func (routed) signal()        {}
func (unknownSignal) signal() {}

// castOrder has the numbers that a cast carries besides its request.
type castOrder struct {
	number     uint64 // 0: the request is no cast
	after      uint64 // the number of the cast that it must not overtake; 0: none
	afterCount uint64 // the messages in that cast, if it is a batch
	dropped    uint64 // the earlier casts to the method that the sender has dropped
}
