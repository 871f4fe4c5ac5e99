package directory

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAStrainedNodeDeclaresAMemberDownInTheTimeThatOthersAssume(t *testing.T) {
	c := Default()
	silence := time.Duration(c.MissedMax) * c.PingEvery
	probes := time.Duration(c.ProbeTries) * c.ProbeTimeout
	if longest := strainFactor * (silence + probes + c.SuspectMax); longest > restart.DownWithin {
		t.Errorf("it takes up to %v, but restart.DownWithin is %v", longest, restart.DownWithin)
	}
}

func (c *checker) strain() {
	for range slowMin {
		c.d.noteSlow(c.now, idOf(2+c.d.strain.slow.Len()))
	}
}

func TestThePauseOfTheRosterEndsWithTheStrain(t *testing.T) {
	c := newChecker(t, 10, nil)
	c.strain()
	c.d.rosterChanged()
	c.expect("the pause is long", c.d.Roster().Pause == strainPause)
	c.run(StrainFor + time.Second)
	c.expect("the pause is short again", c.d.Roster().Pause < time.Second)
}

func TestAStrainedNodeGivesAMemberMoreTimeToRefuteAnOldReport(t *testing.T) {
	c := newChecker(t, 10, nil)
	report := protocol.Record{Entry: entryOf(1, "m1", 1000), Down: 1000}
	c.d.Receive(c.now, 2, idOf(2), protocol.SyncRecords{Records: []protocol.Record{report}}, &c.out)
	c.strain()
	c.run(strainFactor*graceFor - time.Millisecond)
	c.expect("member 1 is alive", c.status(1) == protocol.StatusAlive)
	c.run(time.Millisecond)
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
}
