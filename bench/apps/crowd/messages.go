package main

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// resultsMax is the number of results in one message.
const resultsMax = 64

// relay keeps a member connected to a real sidecar. It sends the broadcasts of all members, and answers calls for them.
func (c *crowd) relay(m *member, address string) {
	for {
		peer, err := overlaytest.Dial(address, m.identity, protocol.LinkOverlay)
		check(err)
		check(peer.Join())
		for c.pass(m, peer) { // until the sidecar gives the place to another peer
		}
		peer.Close()
	}
}

// pass handles one message from or to the sidecar. It reports whether the member is still its peer.
func (c *crowd) pass(m *member, peer *overlaytest.Peer) bool {
	select {
	case message := <-c.outbox:
		peer.Send(message)
		return true
	case message, isOpen := <-peer.Received():
		peer.Send(c.respond(m, message)...)
		_, isBye := message.(protocol.Bye)
		return isOpen && !isBye
	}
}

// respond returns the responses of a member. Package overlaytest answers the pings.
func (c *crowd) respond(m *member, message protocol.Message) (responses []protocol.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch message := message.(type) {
	case protocol.Join, protocol.Neighbor:
		return []protocol.Message{protocol.Refuse{Why: protocol.RefuseFull}}
	case protocol.Call:
		reached := c.members
		if message.Round == 0 { // a direct call
			reached = []*member{m}
		}
		for part := range slices.Chunk(resultsOf(reached, &message), resultsMax) {
			responses = append(responses, protocol.Echo{ID: message.ID, Round: message.Round, Results: part})
		}
		return append(responses, protocol.Echo{ID: message.ID, Round: message.Round, Final: true, Spread: true})
	case protocol.Ask: // a relay has dropped the reply
		for _, r := range resultsOf([]*member{m}, &message.Call) {
			responses = append(responses, protocol.Answer{ID: message.Call.ID, Node: r.Node, Result: &r})
		}
		return responses
	default:
		return nil
	}
}

// resultsOf lets the selected members reply with the payload of a call.
func resultsOf(members []*member, call *protocol.Call) (results []protocol.NodeResult) {
	result := protocol.Result{
		Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished,
		Payload: call.Request.Payload, Size: uint32(len(call.Request.Payload)),
	}
	for _, m := range members {
		if call.Select.Match(&m.entry) {
			results = append(results, protocol.NodeResult{Node: m.entry.ID, Incarnation: m.entry.Incarnation, Result: result})
		}
	}
	return results
}
