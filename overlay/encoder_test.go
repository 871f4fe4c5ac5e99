package overlay

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

func TestEachMessageOfAStepGetsItsOwnFrame(t *testing.T) {
	for _, size := range []int{1, 100 << 10} {
		call := protocol.Call{
			ID: protocol.CallID{Caller: peer.ID{1}, Seq: 1}, From: protocol.PeerInfo{ID: peer.ID{1}, Name: "a"},
			Request: protocol.Request{Mode: protocol.ModeCall, Method: "m", Payload: make([]byte, size)},
			Size:    uint32(size), Remaining: time.Second,
		}
		next, widened, further, later := call, call, call, call
		next.ID.Seq, widened.Round, further.Remaining, later.Stamp = 2, 1, time.Millisecond, time.Hour
		cancel := protocol.Cancel{ID: call.ID}
		var e encoder
		for _, step := range [][]protocol.Message{
			{call, call, next, call, widened, call, further, call, cancel, protocol.Cancel{ID: next.ID}, call},
			{later, later},
		} {
			for i, msg := range step {
				frame, err := e.encode(msg)
				if err != nil || !bytes.Equal(slices.Concat(frame...), wire.Append(nil, msg)) {
					t.Errorf("message %d with %d bytes has a wrong frame, or an error: %v", i, size, err)
				}
			}
			e.endStep()
		}
	}
}
