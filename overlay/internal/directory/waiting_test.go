package directory

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// crowdedChecker returns a node with three old members, and many new ones from 101 on. All from 109 on wait.
func crowdedChecker(t *testing.T, added int) *checker {
	c := linkedChecker(t, 3)
	c.run(newFor, 2)
	c.receiveAll(101, 100+added)
	c.expect("eight are called at once", c.waiting() == added-newMin)
	return c
}

// waiting returns the number of members that are not called yet.
func (c *checker) waiting() (n int) {
	for _, m := range c.d.Roster().Members {
		if m.Unconfirmed {
			n++
		}
	}
	return n
}

// nextTest returns the dial of the test that begins within the given time.
func (c *checker) nextTest(within time.Duration) protocol.Dial {
	c.t.Helper()
	c.run(within, 2)
	p := c.d.findProbe(func(p *probe) bool { return p.purpose&forNewcomer != 0 })
	c.expect("a test runs", p != nil)
	return protocol.Dial{Tag: p.tag, Expect: p.target}
}

func TestEachTestAfterTheFirstAllowsSixteenTimesAsManyMembers(t *testing.T) {
	c := crowdedChecker(t, 140)
	for _, want := range []int{132, 12, 0} {
		c.acceptDial(c.nextTest(0))
		c.expect(fmt.Sprint(want, " members wait"), c.waiting() == want)
	}
	c.run(testedFor, 2)
	c.expect("the tests end", c.dials() == 3)
}

func TestARefusedTestOutweighsTwoThatPassEvenInAnOverload(t *testing.T) {
	c := crowdedChecker(t, 20)
	c.strain()
	c.failDial(c.nextTest(0), protocol.DialRefused)
	c.out.List = nil
	c.run(2 * c.d.cfg.SweepEvery)
	c.expect("the tests pause", c.dials() == 0)

	c.acceptDial(c.nextTest(c.d.probePause()))
	for _, want := range []int{12, 0} {
		c.acceptDial(c.nextTest(c.d.cfg.SweepEvery))
		c.expect(fmt.Sprint(want, " members wait"), c.waiting() == want)
	}
}

// An old member, or one that has sent a message, proves nothing about the others.
func TestATestChoosesOnlyNewMembersThatHaveNotResponded(t *testing.T) {
	c := crowdedChecker(t, 9)
	for i := 102; i <= 108; i++ {
		c.d.Heard(c.now, idOf(i))
	}
	for range 9 {
		c.d.probeRandom(c.now, forNewcomer, &c.out)
	}
	c.failDial(c.takeDial(101), protocol.DialLocal)
	c.failDial(c.takeDial(109), protocol.DialLocal)
	c.expect("it dials no other", c.dials() == 0)
	c.skip(newFor)
	c.takeDial(109)
}

func TestAMemberWaitsUnreportedUntilItRespondsOrEnds(t *testing.T) {
	c := crowdedChecker(t, 12)
	c.out.List = nil
	c.expect("eight are reported", len(c.takeChanges()) == newMin)
	c.d.Heard(c.now, idOf(109))
	c.receive(member(110, asDown))
	c.receive(member(111, asTombstone))
	c.addOpinion(2, 112, true)
	c.receive(member(112, updated))
	c.receive(member(113, asDown))
	c.expect("the two living ones are reported", len(c.takeChanges()) == 2 && c.d.newcomers.waiting.Len() == 0)
}

func TestAnOldMemberCanVouchForAFewNewOnes(t *testing.T) {
	c := crowdedChecker(t, 20)
	c.addOpinion(101, 120, false)
	c.addOpinion(999, 120, false)
	c.addOpinion(1, 120, true)
	c.expect("new members, unknown ones and accusers do not count", c.waiting() == 12)
	for i := 109; i < 120; i++ {
		c.addOpinion(1, i, false)
	}
	c.expect("eight stop waiting", c.waiting() == 4)
}

func TestANodeVouchesOnceForANewPeerIfTestsFail(t *testing.T) {
	c := crowdedChecker(t, 20)
	vouches := func(rec protocol.Record) bool {
		c.out.List = nil
		c.receive(rec)
		return slices.ContainsFunc(take[protocol.PublishRecords](c), func(p protocol.PublishRecords) bool {
			return len(p.Records[0].Opinions) == 1
		})
	}
	c.link(50)
	c.link(51)
	c.expect("it is silent while no test has failed", !vouches(member(50)))
	c.failDial(c.nextTest(0), protocol.DialRefused)
	c.expect("it vouches once", vouches(member(51)) && !vouches(member(51, updated)))
	c.expect("it vouches only for new peers", !vouches(member(2, updated)) && !vouches(member(101, updated)))
}

func TestMembersThatDiscoveryListsLaterMakeRoomForOthers(t *testing.T) {
	c := crowdedChecker(t, 8)
	c.d.cfg.IsListed = func(addr string) bool { return addr == member(101).Entry.Addrs[0] }
	c.receiveAll(109, 110)
	c.expect("one more is called", c.waiting() == 1)
}

func TestAListedAddressIsGoodForOneNewMemberPerMinute(t *testing.T) {
	c := crowdedChecker(t, 8)
	listed := func(rec *protocol.Record) { rec.Entry.Addrs = []string{"listed:1"} }
	c.receive(member(200, listed))
	c.receive(member(201, listed, asDown))
	c.d.cfg.IsListed = func(addr string) bool { return addr == "listed:1" }

	c.receive(member(202, listed))
	c.expect("waiting and ended members do not hold the address", !c.record(202).waits)
	c.receive(member(202, listed, asLeft))
	c.receive(member(203, listed))
	c.expect("the next member waits", c.record(203).waits)
}

func TestAMemberThatNeverRespondedIsDeletedEarlyUnlessItIsBelieved(t *testing.T) {
	c := crowdedChecker(t, 9)
	c.d.Believe(c.now, []peer.ID{idOf(109)}, &c.out)
	c.receiveAll(101, 102, asDown)
	c.receive(member(200, asDown))
	c.addOpinion(2, 104, true)
	c.skip(doubtFor)
	c.receiveAll(103, 104, asDown)
	c.receive(member(109, asDown))
	c.d.Roster()
	c.d.Believe(c.now, []peer.ID{idOf(102)}, &c.out)
	c.expect("the roster shows it", c.d.Roster().Get(idOf(102)).Believed)

	c.skip(c.d.forgetAfter() - time.Second)
	c.run(time.Second)
	for i, stays := range map[int]bool{101: false, 102: true, 103: true, 104: false, 109: false, 200: false} {
		c.expect(fmt.Sprintf("member %d stays: %t", i, stays), (c.record(i) != nil) == stays)
	}
}

func TestDoubtfulMembersMakeRoomFirst(t *testing.T) {
	c := crowdedChecker(t, 8)
	c.receive(member(1, asDown))
	c.run(time.Second)
	c.receive(member(101, asDown))
	c.d.cfg.EntriesMax = c.d.Len()
	c.receive(member(2, updated))
	c.receive(member(200))
	c.expect("the older record stays", c.record(101) == nil && c.record(1) != nil)
}

func TestWaitingMembersMakeNoMajority(t *testing.T) {
	c := linkedChecker(t, 4)
	c.receiveAll(3, 4, asDown)
	c.record(1).waits = true
	c.expect("two of four members are missing", c.d.isMinority())
}

func TestOnlyAPeerCanIntroduceATombstone(t *testing.T) {
	c := linkedChecker(t, 3)
	records := []protocol.Record{member(20, asTombstone)}
	c.expect("an unknown one is refused", c.d.Introduce(c.now, idOf(1), false, records) == WhyNotPeer)
	c.receive(records[0])
	c.expect("a known one passes", c.d.Introduce(c.now, idOf(1), false, records) == "")
}

func TestPassedTestsAllowMoreMembersOnlyForAWhile(t *testing.T) {
	c := crowdedChecker(t, 9)
	for range 2 {
		c.acceptDial(c.nextTest(0))
	}
	c.receive(member(200))
	c.expect("the next member is called", c.waiting() == 0)
	c.run(testedFor, 2)
	c.receive(member(201))
	c.expect("a later one waits", c.waiting() == 1)
}

func TestAWaitingMemberExistsIfItRefutesAnAccusation(t *testing.T) {
	c := crowdedChecker(t, 9)
	c.addOpinion(2, 109, true)
	c.receive(member(109, updated))
	c.expect("it is called", c.waiting() == 0)
}
