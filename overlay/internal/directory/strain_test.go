package directory

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAStrainedNodeDeclaresAMemberDownInTheTimeThatOthersAssume(t *testing.T) {
	c := Default()
	silence := time.Duration(c.MissedMax) * c.PingEvery
	probes := time.Duration(c.ProbeTries) * c.ProbeTimeout
	// A node that is late itself takes longer, but it learns the result from the others.
	level := overload.Level{IsStrained: true}
	if longest := level.Timeout(silence+probes) + level.Grace(c.SuspectMax); longest > restart.DownWithin {
		t.Errorf("it takes up to %v, but restart.DownWithin is %v", longest, restart.DownWithin)
	}
}

func (c *checker) beLate(times int) {
	for range times {
		c.d.meter.NoteLate()
	}
}

func (c *checker) strain() {
	for i := range 3 {
		c.d.meter.NoteSlow(c.now, idOf(2+i))
	}
}

func TestThePauseOfTheRosterEndsWithTheStrain(t *testing.T) {
	c := newChecker(t, 10, nil)
	c.strain()
	c.d.rosterChanged()
	c.expect("the pause is long", c.d.Roster().Pause == overload.StrainPause)
	c.run(overload.StrainFor + time.Second)
	c.expect("the pause is short again", c.d.Roster().Pause < time.Second)
}

func TestAStrainedNodeGivesAMemberMoreTimeToRefuteAnOldReport(t *testing.T) {
	c := newChecker(t, 10, nil)
	report := protocol.Record{Entry: entryOf(1, "m1", 1000), Down: 1000}
	c.d.Receive(c.now, 2, idOf(2), protocol.SyncRecords{Records: []protocol.Record{report}}, &c.out)
	c.strain()
	c.run(overload.StrainFactor*graceFor - time.Millisecond)
	c.expect("member 1 is alive", c.status(1) == protocol.StatusAlive)
	c.run(time.Millisecond)
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
}

func TestOnlyTheFirstMeasurementOfALinkIsRepeatedWithoutABudget(t *testing.T) {
	c := newChecker(t, 3, nil)
	c.run(10 * time.Second)
	pingsAfter := func(rtt time.Duration) (pings int) {
		var out protocol.Out
		for id := range protocol.LinkID(50) {
			c.d.Receive(c.now, 100+id, idOf(1), protocol.Pong{Echo: c.d.clock(c.now) - rtt}, &out)
		}
		for _, o := range out.List {
			if _, isSent := o.(protocol.Send); isSent {
				pings++
			}
		}
		return pings
	}
	for id := range protocol.LinkID(50) {
		c.d.PoolUp(c.now, 100+id, &c.out)
	}
	c.expect("each link without a measurement gets another ping", pingsAfter(5*time.Second) == 50)
	c.expect("a quick Pong causes none", pingsAfter(time.Millisecond) == 0)
	c.expect("late Pongs cause none either", pingsAfter(5*time.Second)+pingsAfter(2*time.Second) == 0)
}

func TestAStrainedNodeDoesNotPursueASlowMemberThatHasJustReplied(t *testing.T) {
	for _, tt := range []struct {
		isStrained, isPursued bool
		repliedAgo            time.Duration
		why                   protocol.DialWhy
	}{
		{isStrained: true, repliedAgo: time.Second, why: protocol.DialTimeout},
		{isStrained: true, repliedAgo: trustMin, why: protocol.DialTimeout, isPursued: true},
		{isStrained: true, repliedAgo: time.Second, why: protocol.DialRefused, isPursued: true},
		{repliedAgo: time.Second, why: protocol.DialTimeout, isPursued: true},
	} {
		c := newChecker(t, 10, nil)
		if tt.isStrained {
			c.strain()
		}
		r, _ := c.d.records.Get(idOf(1))
		r.countReply(c.now.Add(-tt.repliedAgo))
		c.d.lastDown = c.now
		c.d.probe(c.now, r.entry.Info(), forEvidence, &c.out)
		p, _ := c.d.probes.Get(r.id())
		c.d.DialFailed(c.now, protocol.DialFailed{Tag: p.tag, Why: tt.why}, &c.out)
		if got := c.d.inquiries.Has(r.id()); got != tt.isPursued {
			t.Errorf("%+v: an inquiry is open: %t", tt, got)
		}
	}
}

func TestALateNodeHoldsATimeoutLessAgainstNewMembers(t *testing.T) {
	for lateness, weight := range []int{failWeight, 1} {
		c := newChecker(t, 10, nil)
		c.beLate(lateness)
		c.d.probe(c.now, c.d.Member(idOf(9)).Entry.Info(), forNewcomer, &c.out)
		p, _ := c.d.probes.Get(idOf(9))
		c.d.DialFailed(c.now, protocol.DialFailed{Tag: p.tag, Why: protocol.DialTimeout}, &c.out)
		if c.d.newcomers.failed != weight {
			t.Errorf("with the score %d, the timeout weighs %d, want %d", lateness, c.d.newcomers.failed, weight)
		}
	}
}

func TestThePauseOfProbesEndsSoonAfterTheStrain(t *testing.T) {
	for _, why := range []purpose{forNewcomer, forWatch} {
		c := newChecker(t, 10, func(c *Config) {
			c.ProbeTimeout, c.SuspectMin, c.SuspectMax = 30*time.Second, time.Minute, time.Minute
		})
		c.link(1)
		c.strain()
		if why == forWatch {
			c.d.sweep(c.now)
		} else {
			c.d.newcomers = newcomers{since: c.now, believed: 2 * newMin}
			c.receive(protocol.Record{Entry: entryOf(1000, "new", 1000)})
		}
		takeProbe := func() bool {
			p := c.d.findProbe(func(p *probe) bool { return p.purpose&why != 0 })
			if p != nil {
				c.d.DialFailed(c.now, protocol.DialFailed{Tag: p.tag, Why: protocol.DialLocal}, &c.out)
			}
			return p != nil
		}
		c.run(time.Millisecond, 1)
		c.expect("the first probe does not wait", takeProbe())
		c.run(overload.StrainFor-time.Second, 1)
		c.expect("a strained node pauses", !takeProbe())
		c.run(overload.StrainPause+2*time.Second, 1)
		c.expect("it continues after the strain", takeProbe())
	}
}

// A node behind a firewall accuses three members that it cannot reach, and each refutes that.
func TestOnlyLateRefutationsAreASignOfAnOverload(t *testing.T) {
	for delay, isStrained := range map[time.Duration]bool{time.Millisecond: false, lateBy: true} {
		c := newChecker(t, 10, nil)
		for i := 1; i <= 3; i++ {
			c.addOpinion(9, i, true)
			c.run(delay)
			refutation := *c.d.Member(idOf(i)).Entry
			refutation.Version++
			c.receive(protocol.Record{Entry: &refutation})
		}
		if got := c.d.Level().IsStrained; got != isStrained {
			t.Errorf("with refutations after %v, the node is strained: %t, want %t", delay, got, isStrained)
		}
	}
}
