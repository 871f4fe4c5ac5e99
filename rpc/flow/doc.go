// Package flow decides when a node may send one-way messages, so that healthy receivers lose none and a receiver that hangs does not slow
// down the others. Its state machines are pure: they do not send, wait or read a clock.
//
//	Window    on the sender     limits the broadcasts that some node has not received yet
//	Targets   on the sender     limits the messages in open calls to each node
//	Load      on the receiver   watches the backlog of each topic of an application, and holds back its senders
//	Holds     on the sender     has what the Loads of all nodes allow
//
// Window and Targets protect sidecars and the network. They also limit what still arrives after a Load has sent a hold. Load and Holds
// protect applications, and concern only the topics and methods that fill their queues. A sender of few messages causes no traffic.
package flow

import "time"

const (
	// Patience is how long senders wait for a node or an application that makes no progress. If it is too short, a busy machine loses
	// messages. If it is too long, a receiver that hangs stalls the others.
	Patience = time.Second

	// inFlight is the number of bytes that all senders together can have on the way to one node. It must fit into the queues of an
	// application.
	inFlight = 8 << 20
	// windowMin and windowMax limit the share of one sender, in bytes.
	windowMin, windowMax = 256 << 10, 2 << 20
)

// share returns the window of one of several senders, in bytes.
func share(senders int) int { return min(max(inFlight/max(senders, 1), windowMin), windowMax) }
