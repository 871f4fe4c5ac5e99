package link

import (
	"bytes"
	"errors"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// Otherwise each connection that waits for memory would have a whole frame, and all together eight times the limit.
func TestALargeFrameIsAllocatedOnlyWithPermission(t *testing.T) {
	var sent []byte
	frame := wire.Append(nil, protocol.CallBody{ID: protocol.CallID{Caller: peer.ID{1}, Seq: 1}, Payload: make([]byte, protocol.MaxPayload)})
	for rest := frame; len(rest) > 0; {
		sent, rest = wire.AppendChunk(sent, longSlot, rest)
	}
	errFull := errors.New("no memory")
	for limit, want := range map[int]error{protocol.MaxPayload / 4: errFull, protocol.MaxFrame: nil} {
		f := opened(bytes.NewReader(sent))
		f.held = func(n int) error {
			if has := f.asm.Held(); has > limit {
				t.Errorf("%d bytes are allocated, but only %d are allowed", has, limit)
			}
			if n > limit {
				return errFull
			}
			return nil
		}
		if got, err := f.Next(); !errors.Is(err, want) || err == nil && !bytes.Equal(got, frame) {
			t.Errorf("with a limit of %d: %d of %d bytes, %v", limit, len(got), len(frame), err)
		}
	}
}
