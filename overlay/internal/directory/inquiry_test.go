package directory

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// rankedChecker returns a node with 30 members, and one of them for which the node has a given place in the committee.
// The last result lists the members that come before the node.
func rankedChecker(t *testing.T, first, last int) (c *checker, accused int, before []int) {
	for accused = 10; accused <= 30; accused++ {
		rank := func(i int) uint64 { return hashRank(idOf(accused), 1000, idOf(i)) }
		before = slices.DeleteFunc(indices(31), func(i int) bool { return i == accused || rank(i) >= rank(0) })
		if place := len(before) + 1; place >= first && place <= last {
			return linkedChecker(t, 30), accused, before
		}
	}
	t.Fatal("the node has that place for no member")
	return nil, 0, nil
}

func TestTheCommitteeGrowsEachSecondAndMoreSlowlyInAnOverload(t *testing.T) {
	for _, wait := range []time.Duration{time.Second, 5 * time.Second} {
		c, accused, _ := rankedChecker(t, 4, 6)
		if wait > time.Second {
			c.strain()
		}
		c.addOpinion(2, accused, true)
		c.run(wait-1, 2)
		c.expect("it is not the node's turn", c.dials() == 0)
		c.run(1, 2)
		c.failDial(c.takeDial(accused), protocol.DialTimeout)
		c.run(c.d.cfg.BatchMax, 2)
		c.expect("one failed probe is enough", c.accuses(accused) && c.published(accused))
	}
}

func TestSuspectAndWaitingMembersHaveNoPlaceInACommittee(t *testing.T) {
	for _, disqualify := range []func(*checker, int){
		func(c *checker, i int) { c.record(i).status = protocol.StatusSuspect },
		func(c *checker, i int) { c.record(i).waits = true },
	} {
		c, accused, before := rankedChecker(t, 4, 30)
		for _, i := range before[2:] {
			disqualify(c, i)
		}
		c.addOpinion(2, accused, true)
		c.run(0)
		c.takeDial(accused)
	}
}

func TestANodeChecksThreeAccusersItselfUnlessThatAddsToAnOverload(t *testing.T) {
	for _, isStrained := range []bool{false, true} {
		c := linkedChecker(t, 4)
		if isStrained {
			c.strain()
		}
		for author := 2; author <= 4; author++ {
			c.addOpinion(author, 1, true)
		}
		c.run(2*time.Second, 2)
		c.expect("member 1 is only suspect", c.status(1) == protocol.StatusSuspect)
		for i := 0; isStrained && i < 4; i++ {
			c.strain()
			c.run(10*time.Second, 2)
		}
		c.expect("only a healthy node probes", (c.dials() == 0) == isStrained)
	}
}

func TestAStrainedNodeNeedsMoreThanThreeAccusersUnlessTheMemberRefusesConnections(t *testing.T) {
	for why, isDown := range map[protocol.DialWhy]bool{protocol.DialTimeout: false, protocol.DialRefused: true} {
		c := accuserAfter(t, 8, why)
		c.strain()
		c.addOpinion(2, 1, true)
		c.addOpinion(3, 1, true)
		c.expect("only a refusal is certain", (c.status(1) == protocol.StatusDown) == isDown)
		c.runFailing(12*time.Second, 2)
		c.expect("the timeout is longer", (c.status(1) == protocol.StatusDown) == isDown)
		c.runFailing(4*time.Second, 2)
		c.expect("it is down at last", c.status(1) == protocol.StatusDown && c.d.Member(idOf(1)).HasExited == isDown)
	}
}

func TestADenialOrAPauseOrANewAccusationRestartsTheTimeout(t *testing.T) {
	for name, happen := range map[string]func(*checker){
		"a denial": func(c *checker) {
			c.addOpinion(3, 1, false)
			c.run(c.d.cfg.DenyFor, 2)
		},
		"a pause": func(c *checker) { c.pause(2 * time.Second) },
		"an accusation of the next version": func(c *checker) {
			rec := member(1, updated)
			rec.Opinions = []protocol.Opinion{
				{Accused: idOf(1), Incarnation: 1000, Version: 2, Author: idOf(0), Counter: 9, Accuse: true},
			}
			c.receive(rec)
		},
	} {
		c := accuser(t, 8)
		c.run(7*time.Second, 2)
		happen(c)
		c.runFailing(9*time.Second, 2)
		c.expect("member 1 is suspect after "+name, c.status(1) == protocol.StatusSuspect)
		c.runFailing(2*time.Second, 2)
		c.expect("member 1 is down after "+name, c.status(1) == protocol.StatusDown)
	}
}

func TestADenialEndsWhenItsAuthorAccusesTheMember(t *testing.T) {
	c := accuser(t, 8)
	c.addOpinion(3, 1, false)
	c.run(time.Second, 2)
	c.addOpinion(3, 1, true)
	q := c.d.inquire(c.record(1))
	q.wakeBy(c.now)
	c.runFailing(6*time.Second, 2)
	c.expect("the timeout of two accusers began at once", c.status(1) == protocol.StatusDown)
}

func TestANodeThatLosesItsLastLinkDuringTheFinalProbeNeedsStrongEvidence(t *testing.T) {
	for _, whys := range [][2]protocol.DialWhy{
		{protocol.DialTimeout, protocol.DialTimeout},
		{protocol.DialRefused, protocol.DialTimeout},
		{protocol.DialTimeout, protocol.DialRefused},
	} {
		c := accuserAfter(t, 8, whys[0])
		c.run(c.d.cfg.AloneFor, 2)
		c.breakLink(2)
		c.failDial(c.takeDial(1), whys[1])
		c.expect("only a refusal makes member 1 down", (c.status(1) == protocol.StatusDown) == (whys[0] != whys[1]))
	}
}

func TestANodeWithoutLinksAccusesOnWeakEvidenceOnlyInASmallCluster(t *testing.T) {
	c := linkedChecker(t, 2)
	c.receiveAll(10, 12, asDown) // they went down before this node started
	c.breakLink(2)
	c.runFailing(2 * time.Second)
	c.expect("it accuses one of two", c.accuses(2))

	c = linkedChecker(t, 8)
	c.breakLink(2)
	c.expect("it probes every five seconds", c.runFailing(9*time.Second) == 4 && !c.accuses(2))
	c.link(3)
	c.expect("with a link, one more probe is enough", c.runFailing(3*time.Second, 3) == 1 && c.accuses(2))
}

func TestOnlyAnUnannouncedEndOfALinkStartsAProbe(t *testing.T) {
	for why, want := range map[protocol.DownWhy]int{
		protocol.DownClosed: 1, protocol.DownStalled: 1, protocol.DownHungUp: 0,
	} {
		c := linkedChecker(t, 4)
		c.d.NeighborDown(c.now, 2, idOf(2), why, &c.out)
		c.expect(fmt.Sprint(want, " probes start"), c.dials() == want)
	}
}

// connect opens link 1000+i for a probe. Member i is at its other end.
func (c *checker) connect(dial protocol.Dial, i int, name string) {
	who := protocol.PeerInfo{ID: idOf(i), Name: name}
	up := protocol.LinkUp{Link: protocol.LinkID(1000 + i), Peer: who, Tag: dial.Tag}
	c.d.LinkUp(c.now, up, &c.out)
}

func TestAPongFromBeforeALinkBrokeProvesNothing(t *testing.T) {
	c := linkedChecker(t, 4)
	c.connect(c.probe(2, forReach), 2, "")
	c.run(time.Millisecond)
	c.breakLink(2)
	c.pong(0, 1002)
	c.run(c.d.cfg.RankEvery)
	c.takeDial(2)
}

func TestAProbeFromBeforeAnAccusationDoesNotCountForTheCommittee(t *testing.T) {
	c := linkedChecker(t, 3)
	dial := c.probe(1, forEvidence)
	c.run(time.Millisecond)
	c.addOpinion(2, 1, true)
	c.run(0)
	c.failDial(dial, protocol.DialTimeout)
	c.expect("the node does not accuse member 1 yet", !c.accuses(1))
}

func TestARunningProbeAlsoServesABrokenLink(t *testing.T) {
	c := linkedChecker(t, 4)
	dial := c.probe(2, forReach)
	c.run(time.Millisecond)
	c.breakLink(2)
	c.failDial(dial, protocol.DialRefused)
	c.run(c.d.cfg.ConfirmAfter)
	c.failDial(c.takeDial(2), protocol.DialRefused)
	c.expect("the node accuses member 2", c.accuses(2))
}

func TestAProbeBeyondTheLimitStartsWhenAnotherHasEnded(t *testing.T) {
	c := newChecker(t, 5, func(cfg *Config) { cfg.ProbesMax = 4 })
	for i := 1; i <= 5; i++ {
		c.linkFrom(i)
		c.breakLink(i)
	}
	c.expect("four probes run", c.dials() == 4)
	c.acceptDial(c.takeDial(1))
	c.run(c.d.cfg.ProbeTimeout / 10)
	c.takeDial(5)
}

func TestAProbeThatHitsALocalLimitIsRepeated(t *testing.T) {
	inCommittee := linkedChecker(t, 3)
	inCommittee.addOpinion(2, 1, true)
	final := accuser(t, 8)
	final.run(final.d.cfg.SuspectMax, 2)
	for _, c := range []*checker{inCommittee, final} {
		c.run(0)
		c.failDial(c.takeDial(1), protocol.DialLocal)
		c.run(c.d.cfg.ProbeTimeout, 2)
		c.takeDial(1)
	}
}

func TestAConnectedProbeFailsWithoutAPongOfItsMember(t *testing.T) {
	for name, fail := range map[string]func(*checker, protocol.Dial){
		"another node responds": func(c *checker, dial protocol.Dial) { c.connect(dial, 7, "") },
		"the connection ends": func(c *checker, dial protocol.Dial) {
			c.connect(dial, 1, "")
			c.d.LinkDown(c.now, protocol.LinkDown{Link: 1001}, &c.out)
		},
		"the time ends": func(c *checker, dial protocol.Dial) {
			c.connect(dial, 1, "")
			c.run(c.d.cfg.ProbeTimeout-1, 2)
			c.expect("the node waits", !c.accuses(1))
			c.run(1, 2)
		},
	} {
		c := linkedChecker(t, 3)
		c.addOpinion(2, 1, true)
		c.run(0)
		fail(c, c.takeDial(1))
		c.expect("the probe fails if "+name, c.accuses(1) && took[protocol.Hangup](c) == 1)
	}
}

func TestEvidenceFromBeforeAPauseIsGatheredAgain(t *testing.T) {
	c := linkedChecker(t, 8)
	early := c.probe(1, forEvidence)
	c.failDial(c.probe(3, forEvidence), protocol.DialTimeout)
	c.breakLink(2)
	c.failDial(c.takeDial(2), protocol.DialRefused)

	c.pause(2 * time.Second)
	c.expect("the node doubts itself", c.d.Level().Score == 2)
	c.failDial(c.probe(4, forEvidence), protocol.DialTimeout)
	c.run(c.d.cfg.GapMax)
	c.failDial(early, protocol.DialTimeout)

	c.takeDial(2)
	c.takeDial(3)
	c.expect("probes around the pause do not count", !c.d.inquiries.Has(idOf(1)) && !c.d.inquiries.Has(idOf(4)))
}

func TestAnAccuserProbesAgainAfterARefutation(t *testing.T) {
	c := accuser(t, 8)
	c.receive(member(1, updated))
	c.run(c.d.cfg.RankEvery, 2)
	c.takeDial(1)
}

func TestADenialIsNotRepeatedWhileItIsValidExceptByAnAccuser(t *testing.T) {
	c := linkedChecker(t, 8)
	c.addOpinion(3, 2, true)
	c.addOpinion(4, 2, false)
	c.run(2*time.Second, 2)
	c.expect("the node publishes nothing", !c.published(2))

	c = accuser(t, 8)
	c.addOpinion(4, 1, false)
	c.link(1)
	c.expect("the node takes its accusation back", !c.accuses(1))
}

func TestAnOpinionHasAHigherCounterThanAnyThatOthersKnowOfThisNode(t *testing.T) {
	c := linkedChecker(t, 8)
	c.seq = 50
	c.addOpinion(0, 2, true)
	c.pong(0, 2)
	c.expect("its denial has the next counter", c.record(2).opinionOf(idOf(0)).Counter == 52)
}

func TestTooManyOpinionsDisplaceAccusationsButNoDenial(t *testing.T) {
	c := linkedChecker(t, 8)
	c.addOpinion(3, 2, true)
	for i := range 8 * protocol.MaxOpinions {
		c.addOpinion(100+i, 2, i >= 3)
	}
	r := c.record(2)
	c.expect("received opinions have a limit", len(r.opinions) == protocol.MaxOpinions)
	c.d.addOpinion(c.now, r, false)
	c.expect("its own opinion does not exceed it", len(r.opinions) == protocol.MaxOpinions)
	c.expect("they are sorted",
		slices.IsSortedFunc(r.opinions, func(a, b opinion) int { return a.Author.Compare(b.Author) }))
	for _, i := range []int{0, 100, 101, 102} {
		c.expect("each denial stays", r.opinionOf(idOf(i)) != nil)
	}
}

func TestALatePongSavesASilentLink(t *testing.T) {
	c := linkedChecker(t, 4)
	c.run(4 * time.Second)
	dial := c.takeDial(2)
	c.pong(0, 2)
	c.failDial(dial, protocol.DialTimeout)
	c.expect("the link stays", !c.accuses(2) && took[protocol.Hangup](c) == 0)
}

func TestTwoSilentLinksToOneMemberLeaveNoDeadlineInThePast(t *testing.T) {
	c := linkedChecker(t, 4)
	c.d.NeighborUp(c.now, 1002, protocol.PeerInfo{ID: idOf(2)}, &c.out)
	for end := c.now.Add(4 * time.Second); c.now.Before(end); {
		c.now = c.now.Add(10 * time.Millisecond)
		c.d.Wake(c.now, &c.out)
	}
	c.expect("the node sleeps during the probe", c.d.probes.Has(idOf(2)) && c.d.Deadline().After(c.now))
}

// A firewall refuses connections too, but it does not break a link at the same time.
func TestARefusalWithoutABrokenLinkIsWeakEvidence(t *testing.T) {
	c := newChecker(t, 8, nil)
	for range c.d.cfg.ProbeTries {
		c.failDial(c.probe(1, forEvidence), protocol.DialRefused)
	}
	c.expect("a node without links does not accuse", !c.accuses(1))
}

func TestAnAccuserDoesNotRepeatItsAccusation(t *testing.T) {
	c := accuserAfter(t, 8, protocol.DialTimeout)
	c.failDial(c.probe(1, forEvidence), protocol.DialTimeout)
	c.run(time.Second, 2)
	c.expect("it publishes nothing", !c.published(1))
}

func TestAPauseRestartsTheTimeForARestartOfTheListener(t *testing.T) {
	c := linkedChecker(t, 4)
	c.breakLink(2)
	c.pause(2 * time.Second)
	q := c.d.inquire(c.record(2))
	c.expect("the link counts as just broken", q.reset.Equal(c.now) && q.tryAt.Equal(c.now))
}

func TestStrongEvidenceWaitsEvenIfAnotherMemberAccuses(t *testing.T) {
	c := linkedChecker(t, 8)
	c.breakLink(2)
	c.failDial(c.takeDial(2), protocol.DialRefused)
	c.addOpinion(3, 2, true)
	c.run(c.d.cfg.ConfirmAfter - 1)
	c.expect("the listener may still restart", !c.accuses(2))
}

func TestADisconnectedNodeNeedsOnlyOneMoreProbeAfterASilentLink(t *testing.T) {
	c := linkedChecker(t, 8)
	c.run(4 * time.Second)
	c.d.NeighborDown(c.now, 2, idOf(2), protocol.DownHungUp, &c.out)
	c.failDial(c.takeDial(2), protocol.DialTimeout)
	c.link(3)
	c.expect("it accuses when it has a link again", c.runFailing(7*time.Second, 3) == 1 && c.accuses(2))
}
