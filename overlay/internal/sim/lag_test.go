package sim

import (
	"testing"
	"time"
)

func TestLagConcernsOnlyTheHostOfOneNode(t *testing.T) {
	w := New(LAN(1))
	a, b, c := w.AddHost(""), w.AddHost(""), w.AddHost("")
	n := w.StartOn(b)
	normal := w.cfg.Latency + w.cfg.Jitter
	w.Lag(n, time.Second)
	if there, back, other := w.latency(a, b), w.latency(b, a), w.latency(a, c); there < time.Second || back < time.Second || other > normal {
		t.Errorf("with a lag of 1 s, messages need %v to the host, %v from it, and %v between others", there, back, other)
	}
	w.Lag(n, 0)
	if there := w.latency(a, b); there > normal {
		t.Errorf("after the lag, messages need %v", there)
	}
}
