package sim

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// connectWhileSlow lets the first node open its direct connections over a slow network.
func connectWhileSlow(t *testing.T, lag time.Duration) *World {
	t.Helper()
	w := startSettled(t, 1, 24)
	w.Lag(w.Nodes[0], lag)
	for range 12 {
		w.Nodes[0].Ask(protocol.Selector{}, 5*time.Second, 32, 0)
		w.Run(time.Second / 3)
	}
	return w
}

func TestOneSlowMomentFailsNoLaterCall(t *testing.T) {
	quick.SkipHeavy(t)
	for _, lag := range []time.Duration{30 * time.Millisecond, 200 * time.Millisecond} {
		w := connectWhileSlow(t, lag)
		w.Lag(w.Nodes[0], 0)
		w.Run(2 * time.Second)
		call := w.Nodes[0].Ask(protocol.Selector{}, 100*time.Millisecond, 32, 0)
		waitForEnd(t, w, time.Second, call)
		if repliedBut(call, nil) != "" {
			t.Errorf("after a lag of %v, the results are %v", lag, call.Verdicts())
		}
	}
}

// The simulator itself checks that no handler starts after its deadline.
func TestALinkThatStaysSlowReturnsResultsInTime(t *testing.T) {
	quick.SkipHeavy(t)
	w := connectWhileSlow(t, 200*time.Millisecond)
	for timeout := 100 * time.Millisecond; timeout <= 3*time.Second; timeout += 100 * time.Millisecond {
		call := w.Nodes[0].Ask(protocol.Selector{}, timeout, 32, 0)
		waitForEnd(t, w, 2*timeout, call)
		if timeout >= 1500*time.Millisecond && repliedBut(call, nil) != "" {
			t.Errorf("with a timeout of %v, the results are %v", timeout, call.Verdicts())
		}
	}
}
