package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestANodeAccusesNoMemberForASecondAfterALongDelay(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.link(2)
	c.run(3*time.Second, 1, 2)
	c.breakLink(1)
	c.failDial(c.takeDial(1), protocol.DialRefused)
	c.now = c.now.Add(1500 * time.Millisecond) // a delay of the event loop
	gap := c.now
	c.d.Wake(c.now, &c.out)
	c.expect("the node does not accuse member 1 after the delay", !c.accuses(1))
	c.out.List = nil
	for c.dials() == 0 {
		c.run(time.Millisecond, 2)
		c.expect("the node does not use evidence from before the delay", !c.accuses(1))
	}
	if c.now.Sub(gap) < time.Second {
		t.Fatalf("the node probed the member after %v, want 1 s", c.now.Sub(gap))
	}
	c.acceptDial(c.takeDial(1))
	c.run(5*time.Second, 2)
	c.expect("the node does not accuse a member that responds", !c.accuses(1))

	c = accuser(t, 8)
	c.addOpinion(3, 1, true)
	c.now = c.now.Add(1500 * time.Millisecond)
	c.d.Wake(c.now, &c.out)
	c.addOpinion(4, 1, true)
	c.expect("the node declares no member down after a delay", c.status(1) == protocol.StatusSuspect)
	c.run(time.Second-time.Nanosecond, 2)
	c.expect("the node declares no member down for a second", c.status(1) == protocol.StatusSuspect)
	c.run(time.Nanosecond, 2)
	c.expect("the node declares the member down after a second", c.status(1) == protocol.StatusDown)
}

func TestADelayOfTheNodeIsNoEvidenceAgainstItsPeers(t *testing.T) {
	c := newChecker(t, 8, nil)
	for i := range 5 {
		c.link(i + 1)
	}
	c.run(3*time.Second, 1, 2, 3, 4, 5)
	c.out.List = nil
	c.run(time.Second) // the responses wait in a queue of the node
	c.now = c.now.Add(20 * time.Second)
	c.d.Wake(c.now, &c.out)
	c.pong(0, 1, 2, 3, 4, 5)
	c.run(2*time.Second, 1, 2, 3, 4, 5)
	c.expect("the node does not probe its peers", c.dials() == 0 && c.d.inquiries.Len() == 0)
	c.expect("the node closes no link", !slices.ContainsFunc(c.out.List, func(o protocol.Output) bool { _, ok := o.(protocol.Hangup); return ok }))
}

func TestHealthDependsOnTheDelayOfWake(t *testing.T) {
	c := newChecker(t, 1, nil)
	c.link(1)
	for range 20 {
		c.now = c.d.Deadline().Add(110 * time.Millisecond) // more than a tenth of GapMax
		c.d.Wake(c.now, &c.out)
	}
	if h := c.d.Level().Score; h < 3 || h > 8 {
		t.Fatalf("the health is %d after 20 delayed calls, want 3 to 8", h)
	}
	c.run(9*time.Second, 1)
	if h := c.d.Level().Score; h != 0 {
		t.Fatalf("the health is %d after 9 s without delays, want 0", h)
	}
}
