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

func TestASweepBeginsWhenMoreThanATwentiethOfTheMembersGoDown(t *testing.T) {
	c := linkedChecker(t, 40)
	c.receiveAll(11, 12, asDown)
	c.receive(member(50, asDown))
	c.expect("two members and an old record start none", !c.d.sweeping)
	c.receive(member(13, asDown))
	c.expect("the third starts one", c.d.sweeping)

	c.breakLink(2)
	c.run(0)
	c.expect("a node without links ends it", !c.d.sweeping)
}

func TestAStrainedSweepHurriesOnlyAfterRefusedConnections(t *testing.T) {
	c := linkedChecker(t, 40)
	c.strain()
	c.failDial(c.probe(1, forWatch), protocol.DialRefused)
	for range 2 {
		c.run(c.d.cfg.SweepEvery)
		c.expect("the next probe starts", c.dials() == 1)
		c.failDial(take[protocol.Dial](c)[0], protocol.DialRefused)
	}

	// A refutation shows that the probes find members that are only slow.
	c.d.probeAt = c.now
	c.addOpinion(3, 2, true)
	c.receive(member(2, updated))
	c.run(c.d.cfg.SweepEvery)
	c.expect("random probes pause", c.dials() == 0)
}

func TestNoRandomProbeAndNoSweepBeginsJustAfterAPause(t *testing.T) {
	c := linkedChecker(t, 9)
	c.d.probeAt = c.now
	c.pause(2 * time.Second)
	c.receive(member(1, asDown))
	c.expect("the node waits", c.dials() == 0 && !c.d.sweeping)
}

func TestRandomProbesChooseOnlyMembersThatNothingElseWatches(t *testing.T) {
	c := linkedChecker(t, 6)
	c.receive(member(3, asLeft))
	c.failDial(c.probe(4, forEvidence), protocol.DialTimeout)
	c.record(5).waits = true
	c.probe(6, forReach)
	for range 30 {
		c.d.probeRandom(c.now, forWatch, &c.out)
		c.acceptDial(c.takeDial(1))
	}
}

func TestACalmNodeSkipsMostRandomProbesButNotAll(t *testing.T) {
	c := newChecker(t, 60, nil)
	for range 50 {
		c.d.probeAt = c.now
		c.run(0)
	}
	c.expect("about one of eight runs", c.dials() > 2 && c.dials() < 20)
}

func TestAProbeTellsAMemberThatItWasDeclaredDown(t *testing.T) {
	c := linkedChecker(t, 4)
	dial := c.probe(1, forWatch)
	c.receive(member(1, asDown))
	c.acceptDial(dial)
	c.expect("it sends the record", len(c.takeRecords()) == 1)
}

func TestAPauseRestartsTheRowOfASweepAndItsWindowHasALimit(t *testing.T) {
	c := linkedChecker(t, 3)
	for range 30 {
		c.acceptDial(c.probe(1, forWatch))
	}
	c.pause(2 * time.Second)
	c.expect("the row begins again", c.d.row == 0)
	c.expect("the window is at its limit", c.d.window == c.d.windowMax())
}
