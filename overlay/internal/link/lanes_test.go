package link

import (
	"bytes"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// withLane returns a link with two open connections, to which nothing is written.
func withLane() (l *Link, main, lane *pipe) {
	l = New(nil, Limits{ControlQueue: 1 << 20, EchoQueue: 1 << 20, BulkQueue: 8 << 20}, nil)
	l.bulk = l.newPipe()
	l.pipes = []*pipe{l.newPipe(), l.bulk}
	return l, l.pipes[0], l.bulk
}

func TestASmallMessageFollowsOnlyTheLargeOnesOfItsStream(t *testing.T) {
	l, main, lane := withLane()
	l.Send(topicMessage(1, 1, 0), make([]byte, 1<<20))
	l.Send(topicMessage(1, 2, 0), make([]byte, 10))
	l.Send(topicMessage(2, 1, 0), make([]byte, 20))
	if main.waiting() != 20 || lane.waiting() != 1<<20+10 {
		t.Errorf("the main connection has %d bytes, and the lane %d", main.waiting(), lane.waiting())
	}
}

func TestABurstOfShortCallsNeedsNoLane(t *testing.T) {
	l, _, lane := withLane()
	for range 80 {
		l.Send(protocol.Ask{Call: protocol.Call{Request: protocol.Request{Mode: protocol.ModeCall}}}, make([]byte, 24_000))
	}
	if lane.waiting() > 0 {
		t.Errorf("%d bytes wait for the lane", lane.waiting())
	}
}

// The kernel can still have the large message when the queue is empty.
func TestAStreamStaysOnTheLaneAfterItsLargeMessageIsWritten(t *testing.T) {
	l, main, lane := withLane()
	l.Send(topicMessage(1, 1, 0), make([]byte, bulkFrom))
	for lane.waiting() > 0 {
		lane.q.take(nil, maxWrite)
	}
	l.Send(topicMessage(1, 2, 0), make([]byte, 10))
	if main.waiting() > 0 {
		t.Error("the next message can overtake it on the main connection")
	}
}

func TestASmallResultDoesNotOvertakeALargerOneOfItsCall(t *testing.T) {
	l, main, _ := withLane()
	l.Send(protocol.Echo{}, bytes.Repeat([]byte("early"), keepBuffer))
	l.Send(protocol.Echo{Final: true}, []byte("final"))
	if written := main.q.take(nil, maxWrite); !bytes.HasSuffix(written, []byte("final")) {
		t.Errorf("the final result is at byte %d of %d", bytes.Index(written, []byte("final")), len(written))
	}
}

func (p *pipe) waiting() int { return p.q.size() }
