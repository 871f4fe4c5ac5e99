package multicall

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// besideSlow marks a call of a node whose first call is still open.
func besideSlow(m *protocol.Call) { m.Oldest, m.Remaining = 1, time.Minute }

// This node has joined late, or was not selected by the calls in between.
func TestACallRunsHoweverFarItIsFromTheOldestOpenOne(t *testing.T) {
	s := newSingle(t, 2)
	s.linked(1)
	s.from(1, protocol.Cancel{ID: s.direct(1, 1<<31).Call.ID})

	for range 2 {
		for _, seq := range []uint64{1 << 20, 1 << 39, 1 << 30, 1} {
			s.from(1, s.direct(1, seq, besideSlow))
		}
	}

	if runs := len(outputs[protocol.Dispatch](s)); runs != 4 {
		t.Errorf("%d handlers ran, want one for each of four calls", runs)
	}
}

func TestFinishedCallsGoInTheOrderOfFinishingAndUnfetchedOnesLast(t *testing.T) {
	const slow, large, calls = 1, 2, 100
	s := newSingle(t, 2, func(c *Config) { c.Receiver.FinishedBytes = 16 << 10 })
	s.linked(1)
	finish := func(seq uint64, text string) { s.result(s.call(1, seq).ID, reply(text)) }
	for seq := uint64(1); seq <= calls; seq++ {
		s.from(1, s.call(1, seq, besideSlow))
		switch seq {
		case slow:
		case large:
			finish(seq, strings.Repeat("x", echo.InlineOneHop+1))
		default:
			finish(seq, "quick")
		}
		if seq == calls-2 {
			finish(slow, "slow")
		}
	}

	for seq, want := range map[uint64]protocol.Executed{
		slow: protocol.ExecutedYes, large: protocol.ExecutedYes, calls: protocol.ExecutedYes, 3: protocol.ExecutedMaybe,
	} {
		s.did()
		s.from(1, protocol.Ask{Call: s.call(1, seq, besideSlow)})
		if got := outputs[protocol.Answer](s)[0].Result; got == nil || got.Result.Executed != want {
			t.Errorf("asked for call %d again: %+v, want executed: %v", seq, got, want)
		}
	}

	s.from(1, s.call(1, calls+1, func(m *protocol.Call) { m.Oldest = calls + 1 }))
	if r := s.calls.Stats().Receiver; r.Known != 1 || r.KeptBytes != 0 {
		t.Errorf("%d calls and %d bytes remain after the slow call, want only the open one", r.Known, r.KeptBytes)
	}
}
