package directory

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAReportThatMayBeOldWaitsOnlyUntilThereIsBetterEvidence(t *testing.T) {
	report := protocol.Record{Entry: entryOf(1, "m1", 1000), Down: 1000}
	for name, evidence := range map[string]func(*checker){
		"the member does not refute it": func(c *checker) { c.run(time.Millisecond) },
		"a member broadcasts it":        func(c *checker) { c.receive(report) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newChecker(t, 10, nil)
			c.d.Receive(c.now, 2, idOf(2), protocol.SyncRecords{Records: []protocol.Record{report}}, &c.out)
			c.run(graceFor - time.Millisecond)
			c.expect("member 1 is alive", c.status(1) == protocol.StatusAlive)
			evidence(c)
			c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
		})
	}
}

func TestAGracePeriodDoesNotDelayTheEvidenceOfTheNodeItself(t *testing.T) {
	c := newChecker(t, 10, nil)
	c.link(1)
	c.receive(protocol.Record{Entry: entryOf(1, "m1", 1000), Down: 1000})
	c.expect("member 1 is alive, because it responds", c.status(1) == protocol.StatusAlive)
	c.breakLink(1)
	c.failDial(c.takeDial(1), protocol.DialRefused)
	c.run(c.d.cfg.ConfirmAfter)
	c.failDial(c.takeDial(1), protocol.DialRefused)
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
}

// Otherwise the report would end the doubt about a member that a hostile node has invented.
func TestASuspectStaysSuspectInAGracePeriod(t *testing.T) {
	c := newChecker(t, 10, nil)
	c.addOpinion(2, 1, true)
	report := protocol.Record{Entry: entryOf(1, "m1", 1000), Down: 1000}
	c.d.Receive(c.now, 2, idOf(2), protocol.SyncRecords{Records: []protocol.Record{report}}, &c.out)
	c.expect("member 1 is suspect", c.status(1) == protocol.StatusSuspect)
}

// Member 9 broadcasts each report.
func TestABroadcastGetsAGracePeriodOnlyIfItMayBeFromAPartition(t *testing.T) {
	for situation, s := range map[string]struct {
		happen   func(*checker)
		mayBeOld bool
	}{
		"its author is down":           {func(c *checker) { c.receive(member(9, asDown)) }, true},
		"its author has just returned": {func(c *checker) { c.receive(member(9, returned(1))) }, true},
		"its author has returned long ago": {func(c *checker) {
			c.receive(member(9, returned(1)))
			c.skip(replayFor)
		}, false},
		"a Pong may be on its way": {func(c *checker) { c.linkFrom(1) }, true},
		"a Pong is overdue": {func(c *checker) {
			c.linkFrom(1)
			c.run(time.Second)
		}, false},
	} {
		c := newChecker(t, 10, nil)
		s.happen(c)
		c.receive(member(1, asDown))
		c.expect(fmt.Sprintf("%s: alive is %t", situation, s.mayBeOld), c.record(1).isLiving() == s.mayBeOld)
	}
}

func TestAStrainedNodeGivesALongerGracePeriodThatOlderReportsDoNotChange(t *testing.T) {
	c := newChecker(t, 10, nil)
	c.strain()
	report := protocol.SyncRecords{Records: []protocol.Record{member(1, returned(1), asDown)}}
	c.from(2, report)
	c.run(4 * graceFor)
	c.from(2, report)
	c.receive(member(1, asDown))
	c.expect("member 1 is alive", c.status(1) == protocol.StatusAlive)
	c.run(graceFor)
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
}

func TestANodeThatFetchesItsFirstListGivesNoGracePeriod(t *testing.T) {
	c := startingChecker(t)
	c.from(2, protocol.SyncRecords{Records: []protocol.Record{member(1), member(1, asDown)}})
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
}
