package planner

import (
	"strings"
	"testing"
)

// Each round takes a place among the open calls of the overlay, which refuses further ones. Here many slow calls wait
// for instances that return one after another.
func TestOverlappingRoundsFitIntoTheOverlay(t *testing.T) {
	const calls, overlayMax = 300, 2048
	const others = "b c d e f g h"
	d := newDriver()
	do := func(line string) { d.do(t, strings.Fields(line)) }
	do("members a " + others)
	do("rounds 1s")
	do("restart " + others)
	for range calls {
		do("call require=serving")
	}

	for name := range strings.FieldsSeq(others) {
		do("return " + name)
		do("wait 60ms")
	}
	if len(d.running) > overlayMax {
		t.Errorf("%d rounds run at once, want at most %d", len(d.running), overlayMax)
	}

	do("wait 5s")
	for _, c := range d.calls {
		if c.replied != 1+len(strings.Fields(others)) {
			t.Fatalf("call %d has %d replies, want one from each instance", c.Ref, c.replied)
		}
	}
}
