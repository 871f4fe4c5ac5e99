package overlay

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// keepFrame is the maximum size of a buffer for frames that is reused, in bytes.
const keepFrame = 64 << 10

// encoder encodes the messages of a step. A call that goes over several links is encoded once.
type encoder struct {
	whole [1][]byte // the buffer, and the frame if it has one part
	frame link.Frame
	call  callCopy // that frame has; zero for other messages
}

// callCopy has the fields in which the CALL messages of one step can differ.
type callCopy struct {
	id        protocol.CallID
	round     uint8
	remaining time.Duration
}

// encode returns the frame of a message. It is valid until the next call.
func (e *encoder) encode(msg protocol.Message) (link.Frame, error) {
	var call callCopy
	if m, ok := msg.(protocol.Call); ok {
		call = callCopy{m.ID, m.Round, m.Remaining}
	}
	if call == e.call && call != (callCopy{}) {
		return e.frame, nil
	}
	e.call = callCopy{}
	whole, parts, err := wire.AppendSplit(e.whole[0][:0], msg)
	if err != nil {
		return nil, err //nolint:wrapcheck // the caller logs it with the message
	}
	e.whole[0], e.frame, e.call = whole, parts, call
	if parts == nil {
		e.frame = e.whole[:]
	}
	return e.frame, nil
}

// endStep releases the payloads of the last frame, and a large buffer.
func (e *encoder) endStep() {
	e.frame, e.call = nil, callCopy{}
	if cap(e.whole[0]) > keepFrame {
		e.whole[0] = nil
	}
}
