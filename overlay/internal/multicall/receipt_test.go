package multicall

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestOnlyInASeriesOfQuickCallsTheResultReplacesTheConfirmation(t *testing.T) {
	const atOnce, later = "Answer>1 Dispatch", "Dispatch"
	s := newSingle(t, 2)
	s.linked(1)
	var m protocol.Call
	ask := func(method, want string) {
		t.Helper()
		m = s.call(1, m.ID.Seq+1)
		m.Request.Method = method
		s.from(1, protocol.Ask{Call: m})
		s.want(want)
	}
	finish := func(after time.Duration) {
		t.Helper()
		s.pass(after)
		s.result(m.ID, reply("x"))
		s.want("Answer>1")
	}
	begin := func() {
		t.Helper()
		for range 16 {
			ask("m", atOnce)
			finish(time.Millisecond)
		}
		ask("m", later)
	}
	begin()
	finish(time.Millisecond)
	s.pass(time.Second) // a pause ends the series, and no confirmation follows a result
	s.want("")

	begin()
	s.pass(echo.ReceiptAfter) // the handler hangs
	s.want("Answer>1")
	finish(time.Second)
	s.pass(time.Second)

	begin()
	s.from(1, protocol.Ask{Call: m}) // a repeated request
	s.want("Answer>1")
	finish(0)
	ask("other", atOnce)
	ask("m", later)
	finish(5 * time.Millisecond) // a slow call ends the series
	ask("m", atOnce)
}

// Otherwise the caller would report a healthy node with a slow handler as unreachable.
func TestARequestWithAShortTimeoutIsConfirmedAtOnceAlsoInASeries(t *testing.T) {
	s := newSingle(t, 2)
	s.linked(1)
	for seq := range uint64(20) {
		m := s.call(1, seq+1)
		m.Remaining = echo.ReceiptAfter
		s.from(1, protocol.Ask{Call: m})
		s.want("Answer>1 Dispatch")
		s.result(m.ID, reply("x"))
		s.want("Answer>1")
	}
}

func TestAnotherMethodEndsASeries(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	for seq := range uint64(40) {
		ask := s.direct(1, 1+seq, func(m *protocol.Call) { m.Request.Method = fmt.Sprint(seq % 2) })
		s.from(1, ask)
		s.result(ask.Call.ID, reply("x"))
		s.want("Answer>1 Dispatch Answer>1")
	}
}
