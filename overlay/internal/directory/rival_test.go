package directory

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// respondAs lets process i respond to its probe under a name.
func (c *checker) respondAs(i int, name string) {
	c.t.Helper()
	c.run(0)
	c.connect(c.takeDial(i), i, name)
	c.pong(0, protocol.LinkID(1000+i))
	c.run(0)
}

func (c *checker) admit(i int, name string) Admission {
	decision, _ := c.d.Admit(c.now, member(i, named(name)).Entry.Info(), &c.out)
	return decision
}

func TestOfTwoProcessesThatRefuseEachOtherTheLowerIDKeepsTheName(t *testing.T) {
	for situation, s := range map[string]struct {
		isHigher bool
		happen   func(*checker)
		ends     int
	}{
		"the rival has the higher ID":             {true, func(*checker) {}, 0},
		"the rival has the lower ID":              {false, func(*checker) {}, 1},
		"the refusal was long ago":                {true, func(c *checker) { c.skip(mutualFor) }, 1},
		"the last refusal was of another process": {true, func(c *checker) { c.admit(50, "self") }, 1},
		"this node has a peer":                    {false, func(c *checker) { c.linkFrom(50) }, 0},
	} {
		for _, c := range []*checker{startingChecker(t), newChecker(t, 0, nil)} {
			rival := peerWithID(s.isHigher)
			c.expect("it refuses only its name",
				c.admit(51, "other") == Admitted && c.admit(rival, "self") == NameInUse)
			s.happen(c)
			c.d.NameTaken(c.now, member(rival, named("self")).Entry.Info(), &c.out)
			c.respondAs(rival, "self")
			c.expect(fmt.Sprintf("%s: it ends %d times", situation, s.ends), took[protocol.Fatal](c) == s.ends)
		}
	}
}

func TestANodeIsNotItsOwnRivalAndHasNoneWithAnotherName(t *testing.T) {
	c := startingChecker(t)
	c.d.Met(c.now, c.d.Self().Info(), time.Hour, &c.out)
	c.d.NameTaken(c.now, c.d.Self().Info(), &c.out)
	c.d.NameTaken(c.now, member(1).Entry.Info(), &c.out)
	c.run(0)
	c.expect("nothing happens", len(c.out.List) == 0)
}

func TestANewProcessDeclaresItsSilentPredecessorDownWhenItHasTheList(t *testing.T) {
	c := startingChecker(t)
	c.receive(member(1, named("self")))
	c.run(0)
	c.failDial(c.takeDial(1), protocol.DialLocal)
	c.run(c.d.cfg.ProbeTimeout)
	c.failDial(c.takeDial(1), protocol.DialRefused)
	c.run(0)
	c.expect("it waits for the list", !c.d.HasName() && c.status(1) == protocol.StatusAlive)
	c.expect("applications do not see the name twice", c.d.Member(idOf(1)).Second)

	c.d.received(c.now, &c.out)
	c.expect("it takes the name", c.d.HasName() && c.status(1) == protocol.StatusDown)
}

func TestANewProcessWaitsOnlyTenSecondsForTheProbesOfItsName(t *testing.T) {
	c := startingChecker(t)
	c.receive(member(1, named("self")))
	for range 2 {
		c.d.received(c.now, &c.out)
		c.expect("it waits", c.d.Synced() && !c.d.HasName())
		c.run(nameWait / 2)
	}
	c.expect("it takes the name", c.d.HasName())
}

func TestAReplacedProcessProbesItsSuccessorUntilThatResponds(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.receive(protocol.Record{Entry: entryOf(20, "self", c.d.Self().Started+1)})
	c.d.cfg.ProbeEvery = 10 * time.Second
	c.respondAs(20, "other")
	c.run(c.d.cfg.ProbeEvery)
	c.respondAs(20, "self")
	c.expect("it ends", took[protocol.Fatal](c) == 1)
}

func TestAContactAccusesASilentMemberWhoseNameANewProcessWants(t *testing.T) {
	c := linkedChecker(t, 8)
	c.receive(member(3, asDown))
	c.expect("the name of a member that is down is free", c.admit(20, "m3") == Admitted && c.admit(3, "m3") == Admitted)
	c.admit(21, "m1")
	c.failDial(c.takeDial(1), protocol.DialTimeout)
	c.expect("one probe is enough", c.accuses(1))
}

func TestProbesOfNamesHaveLimits(t *testing.T) {
	c := linkedChecker(t, 3)
	c.receiveAll(10, 20, named("web"))
	c.admit(21, "web")
	c.expect("eight processes are probed", took[protocol.Dial](c) == rivalsMax)
	c.expect("only other names are unique", c.d.Member(idOf(1)).Unique && !c.d.Member(idOf(10)).Unique)

	for i := range claimantsMax {
		c.d.claimants.Put(idOf(100+i), &claimant{at: c.now, found: Admitted})
	}
	c.expect("a full table delays the decision", c.admit(22, "m1") == Undecided && c.dials() == 0)
	c.run(freeFor, 2)
	c.admit(22, "m1")
	c.takeDial(1)
}

func TestALeavingNodeDoesNotYieldItsName(t *testing.T) {
	c := startingChecker(t)
	rival := member(1, named("self")).Entry.Info()
	c.d.NameTaken(c.now, rival, &c.out)
	c.run(0)
	c.d.Leave(c.now, &c.out)
	c.respondAs(1, "self")
	c.d.Met(c.now, rival, time.Hour, &c.out)
	c.expect("it neither fails nor refuses", took[protocol.Fatal](c) == 0 && c.admit(1, "self") == Admitted)
}
