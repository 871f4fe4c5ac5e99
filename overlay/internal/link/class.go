package link

import (
	"math/bits"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// class decides which limit a frame counts for, and whether it waits for its turn.
type class uint8

const (
	control class = iota // never waits for other frames
	echo                 // results of forwarded calls
	bulk                 // payloads and topics
	classes
)

func (c class) String() string { return [classes]string{"control", "echo", "bulk"}[c] }

const (
	// bulkFrom is the size in bytes from which a frame is long. Control frames are shorter, so that they do not delay
	// each other.
	bulkFrom = 32 << 10
	// payloadFrom is the size from which a request or a reply is no control frame. Many of them would delay the pings.
	payloadFrom = 1 << 10
)

// flowKey names frames that keep their order on a connection. Different flows take turns.
type flowKey struct {
	call      protocol.CallID // of results
	method    string          // of requests
	stream    uint8           // of topics
	magnitude uint8           // of the size, for frames that need no order
	isOnMain  bool            // the frame needs no additional connection
}

// classOf returns the class and the flow of a frame.
func classOf(msg protocol.Message, size int) (class, flowKey) {
	bySize := flowKey{magnitude: uint8(bits.Len(uint(size))), isOnMain: size < bulkFrom}
	switch m := msg.(type) {
	case protocol.Gossip: // independent of the size, because a receiver reports a gap if a message is overtaken for long
		if _, topic := m.Body.(protocol.CastBody); topic && m.ID.Stream != protocol.DirStream {
			return bulk, flowKey{stream: m.ID.Stream}
		}
	case protocol.Echo: // independent of the size, because the last result must not overtake earlier ones
		return echo, flowKey{call: m.ID, isOnMain: true}
	case protocol.OrphanResults:
		return echo, flowKey{call: m.Echo.ID, isOnMain: true}
	case protocol.Call:
		return classOfRequest(&m, size)
	case protocol.Ask:
		return classOfRequest(&m.Call, size)
	case protocol.Help:
		return classOfRequest(&m.Ask.Call, size)
	case protocol.CallBody:
		return bulk, flowKey{magnitude: bySize.magnitude}
	case protocol.Answer, protocol.StatusAnswer:
		if size >= payloadFrom {
			return bulk, bySize
		}
	default: // by its size
	}
	if size >= bulkFrom {
		return bulk, flowKey{}
	}
	return control, flowKey{isOnMain: true}
}

func classOfRequest(m *protocol.Call, size int) (class, flowKey) {
	key := flowKey{method: m.Request.Method, isOnMain: size < bulkFrom}
	switch mode := m.Request.Mode; {
	case mode == protocol.ModeCall && size < payloadFrom: // concurrent calls have no order
		return control, key
	case mode == protocol.ModeCast && !m.ID.Target.IsZero(): // all casts to a node have one order
		key.method = ""
	}
	return bulk, key
}

// isAwaited reports whether a caller waits for just this message. For other messages, CPU time matters more than delay.
func isAwaited(msg protocol.Message) bool {
	switch msg.(type) {
	case protocol.Ask, protocol.Answer:
		return true
	default:
		return false
	}
}
