package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// refusedOnce returns a node whose link to member 1 has just broken, and whose first probe has failed.
func refusedOnce(t *testing.T, factor int, why protocol.DialWhy) *checker {
	t.Helper()
	c := newChecker(t, 8, func(cfg *Config) {
		cfg.SlowDown(factor)
		cfg.ProbeEvery = time.Hour
	})
	c.link(1)
	c.link(2)
	c.breakLink(1)
	c.failDial(c.takeDial(1), why)
	return c
}

func TestASecondRefusalAccusesAQuarterOfASecondAfterTheLinkBroke(t *testing.T) {
	for factor, quarters := range map[int]time.Duration{1: 1, 2: 2, 4: 4, 30: 4} {
		for _, why := range []protocol.DialWhy{protocol.DialRefused, protocol.DialOtherNode} {
			c := refusedOnce(t, factor, why)
			c.run(quarters*time.Second/4-time.Nanosecond, 2)
			c.expect("the second probe waits", c.dials() == 0)
			c.run(time.Nanosecond, 2)
			c.expect("the first refusal does not accuse member 1", !c.accuses(1))
			c.failDial(c.takeDial(1), why)
			c.expect("the second refusal accuses member 1", c.accuses(1))
			c.expect("the first accusation is published at once", c.published(1))
			c.expect("member 1 is suspect, not down", c.status(1) == protocol.StatusSuspect)
		}
	}
}

func TestAMemberThatAcceptsTheSecondProbeIsNotAccused(t *testing.T) {
	for _, factor := range []int{1, 4, 30} {
		c := refusedOnce(t, factor, protocol.DialRefused)
		c.run(c.d.cfg.ConfirmAfter+100*time.Millisecond, 2)
		c.expect("the node waits for the answer", !c.accuses(1))
		c.acceptDial(c.takeDial(1))
		c.run(2*time.Second, 2)
		c.expect("the node does not accuse member 1", !c.accuses(1) && c.d.inquiries.Len() == 0)
		c.receive(member(1, asDown))
		c.expect("a later partition does not look like an exit", !c.d.Member(idOf(1)).HasExited)
	}
}

// A killed container refuses once, and then loses its address. Later probes hang, or find no route.
func TestTheFirstRefusalAccusesAfterASecondIfLaterProbesGetNoAnswer(t *testing.T) {
	for _, lacksRoute := range []bool{false, true} {
		c := refusedOnce(t, 1, protocol.DialRefused)
		for range 4 {
			if lacksRoute && c.dials() > 0 {
				c.failDial(c.takeDial(1), protocol.DialNetwork)
			}
			c.expect("the node does not accuse member 1 within a second", !c.accuses(1))
			c.run(time.Second/4, 2)
		}
		c.expect("the node accuses member 1 after a second", c.accuses(1))
	}
}

func TestNewerEvidenceReplacesTheFirstRefusal(t *testing.T) {
	for situation, happen := range map[string]func(*checker){
		"another link breaks": func(c *checker) { c.d.linkBroke(c.now, idOf(1), &c.out) },
		"this node pauses":    func(c *checker) { c.d.inquire(c.record(1)).restart(c.now) },
		"an accused member responds": func(c *checker) {
			c.addOpinion(3, 1, true)
			c.acceptDial(c.takeDial(1))
		},
	} {
		c := refusedOnce(t, 1, protocol.DialRefused)
		c.run(c.d.cfg.ConfirmAfter, 2)
		happen(c)
		c.run(time.Second, 2)
		c.expect(situation+": the node does not accuse member 1", !c.accuses(1))
	}
}

func TestABrokenLinkAloneDoesNotAccuse(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.link(2)
	c.breakLink(1)
	c.acceptDial(c.takeDial(1))
	c.run(10*time.Second, 2)
	c.expect("the node does not accuse member 1", !c.accuses(1) && c.d.inquiries.Len() == 0)
}

func TestALimitOfTheNodeItselfIsNoEvidence(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.link(2)
	c.breakLink(1)
	for range 10 {
		c.failDial(c.takeDial(1), protocol.DialLocal)
		c.run(time.Second, 2)
	}
	c.expect("the node does not accuse member 1", !c.accuses(1))
}

func TestThreeMissedPingsAndAFailedConnectionAccuse(t *testing.T) {
	for health := range 3 {
		c := newChecker(t, 8, nil)
		c.link(1)
		c.link(2)
		c.run(10*time.Second, 1, 2)
		c.run(c.d.link(1).pingAt.Sub(c.now), 2) // the first ping without a response
		began := c.now
		c.out.List = nil
		c.beLate(health)
		meter := c.d.meter
		for c.dials() == 0 {
			c.d.meter = meter // the health stays the same
			c.run(time.Millisecond, 2)
		}
		if got, want := c.now.Sub(began), 3*time.Second*time.Duration(health+1); got.Round(time.Millisecond) != want {
			t.Fatalf("with health %d the node probed the member after %v, want %v", health, got, want)
		}
		dial := c.takeDial(1)
		c.run(dial.Timeout, 2)
		c.expect("the node waits for the result of the connection", !c.accuses(1))
		c.failDial(dial, protocol.DialTimeout)
		c.expect("the node accuses member 1", c.accuses(1))
		c.expect("the node closes the silent link", slices.Contains(c.out.List, protocol.Output(protocol.Hangup{Link: 1, Why: "no response to pings"})))
	}
}

func TestASilentLinkIsClosedIfTheMemberRespondsOnANewOne(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.link(2)
	for c.dials() == 0 {
		c.run(10*time.Millisecond, 2)
	}
	c.acceptDial(c.takeDial(1))
	c.expect("the node closes the silent link", slices.Contains(c.out.List, protocol.Output(protocol.Hangup{Link: 1, Why: "no response to pings"})))
	c.expect("the node does not accuse member 1", !c.accuses(1))
}

func TestAMemberWithoutALinkIsAccusedAfterThreeFailedProbes(t *testing.T) {
	c := newChecker(t, 1, func(cfg *Config) { cfg.ProbeEvery = 10 * time.Second })
	c.link(1)
	c.receive(protocol.Record{Entry: entryOf(2, "m2", 1000)})
	c.receive(protocol.Record{Entry: entryOf(3, "m3", 1000)})
	began := c.now
	for c.dials() == 0 {
		c.run(10*time.Millisecond, 1)
	}
	if took := c.now.Sub(began); took > 12*time.Second {
		t.Fatalf("the first probe began after %v", took)
	}
	i := 2
	if c.d.probes.Has(idOf(3)) {
		i = 3
	}
	for try := range 3 {
		c.expect("the node does not accuse the member yet", !c.accuses(i))
		c.failDial(c.takeDial(i), protocol.DialRefused)
		if try < 2 {
			c.run(500*time.Millisecond, 1)
		}
	}
	c.expect("the node accuses the member", c.accuses(i))
}

// A member replies to an accusation. Then it goes down, and no node has a link to it.
func TestAMemberIsAccusedAgainAfterItsReply(t *testing.T) {
	c := newChecker(t, 1, func(cfg *Config) { cfg.ProbeEvery = 10 * time.Second })
	c.link(1)
	c.receive(protocol.Record{Entry: entryOf(2, "m2", 1000)})
	for c.dials() == 0 {
		c.run(10*time.Millisecond, 1)
	}
	for range 3 {
		c.failDial(c.takeDial(2), protocol.DialRefused)
		c.run(500*time.Millisecond, 1)
	}
	c.expect("the node accuses member 2", c.accuses(2))
	reply := entryOf(2, "m2", 1000)
	reply.Version += 10
	c.out.List = nil
	c.receive(protocol.Record{Entry: reply})
	c.expect("member 2 is alive again", c.status(2) == protocol.StatusAlive)
	began := c.now
	for !c.accuses(2) && c.now.Sub(began) < 2*time.Minute {
		c.run(100*time.Millisecond, 1)
		if c.dials() > 0 {
			c.failDial(c.takeDial(2), protocol.DialRefused)
		}
	}
	if took := c.now.Sub(began); took < trustMin || took > trustMin+15*time.Second {
		t.Errorf("the node accused the member again after %v, want %v to %v", took, trustMin, trustMin+15*time.Second)
	}
}

func TestAProbeHasMoreTimeIfTheNodeIsNotHealthy(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.link(2)
	c.beLate(2)
	c.breakLink(1)
	if dial := c.takeDial(1); dial.Timeout != 3*time.Second {
		t.Errorf("the timeout is %v, want 3 s", dial.Timeout)
	}
}

// Without a further probe, this node would never notice that the member has failed.
func TestAnInquiryContinuesAfterAFailedProbeOfAnotherPurpose(t *testing.T) {
	for _, why := range []purpose{forName, forReach} {
		c := newChecker(t, 8, nil)
		c.link(2)
		r, _ := c.d.records.Get(idOf(1))
		q := c.d.inquire(r)
		q.reset = c.now
		c.d.probe(c.now, r.entry.Info(), why, &c.out)
		c.d.reconsider(c.now, q) // it waits for the running probe
		c.failDial(c.takeDial(1), protocol.DialTimeout)
		c.expect("the inquiry has a deadline", !q.next.IsZero())
	}
}
