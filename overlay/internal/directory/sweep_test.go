package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestASweepEndsAfterTenSuccessfulProbesInARow(t *testing.T) {
	c := newChecker(t, 40, nil)
	c.link(1)
	c.d.sweep(c.now)
	c.d.row = 0
	succeeded := 0
	for range 200 {
		c.run(50*time.Millisecond, 1)
		for _, o := range slices.Clone(c.out.List) {
			if dial, ok := o.(protocol.Dial); ok {
				succeeded++
				if succeeded == 5 { // the fifth probe fails, and the count begins again
					c.failDial(dial, protocol.DialRefused)
				} else {
					c.acceptDial(dial)
				}
			}
		}
		c.out.List = nil
	}
	if c.d.sweeping || succeeded < 15 || succeeded > 18 { // 5 + 10, and repeated probes of the member that failed
		t.Fatalf("after %d successful probes sweeping is %v", succeeded, c.d.sweeping)
	}
}

// If all members are busy, the probes must not make them busier.
func TestASweepWithoutResponsesRunsOneProbeAtATime(t *testing.T) {
	c := newChecker(t, 40, nil)
	c.link(1)
	c.d.sweep(c.now)
	type dialed struct {
		protocol.Dial
		ends time.Time
	}
	var open []dialed
	dials := 0
	for range 200 { // 10 s
		c.run(50*time.Millisecond, 1)
		for len(open) > 0 && !c.now.Before(open[0].ends) {
			c.failDial(open[0].Dial, protocol.DialTimeout)
			open = open[1:]
		}
		for _, o := range c.out.List {
			if dial, ok := o.(protocol.Dial); ok {
				dials++
				open = append(open, dialed{dial, c.now.Add(dial.Timeout)})
			}
		}
		c.out.List = nil
		if n := c.d.watching(); n > 1 {
			t.Fatalf("the sweep runs %d probes at once", n)
		}
	}
	if !c.d.sweeping || dials > 30 { // each member is probed three times, the second and third time after half a second
		t.Errorf("sweeping is %v after %d connections in 10 s", c.d.sweeping, dials)
	}
}

func TestTheWindowOfASweepGrowsWithQuickResultsAndShrinksWithTimeouts(t *testing.T) {
	c := newChecker(t, 60, nil)
	c.link(1)
	c.d.sweep(c.now)
	next := func() protocol.Dial { // the next probe of the sweep, not a repeated one
		for {
			c.run(10*time.Millisecond, 1)
			for _, o := range c.out.List {
				dial, is := o.(protocol.Dial)
				if p, known := c.d.probes.Get(dial.Expect); is && known && p.purpose&forWatch != 0 {
					c.out.List = nil
					return dial
				}
			}
		}
	}
	for _, want := range []int{2, 4, 8, 16, 20, 20} {
		c.failDial(next(), protocol.DialRefused)
		if c.d.window != want {
			t.Fatalf("the window is %d after a refused connection, want %d", c.d.window, want)
		}
	}
	for _, want := range []int{10, 5, 2, 1, 1} {
		c.failDial(next(), protocol.DialTimeout)
		if c.d.window != want {
			t.Fatalf("the window is %d after a timeout, want %d", c.d.window, want)
		}
	}
	c.acceptDial(next())
	if c.d.window != 2 {
		t.Fatalf("the window is %d after a Pong, want 2", c.d.window)
	}
}
