package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// accuser returns a node that accuses member 1, because its machine refuses connections.
func accuser(t *testing.T, members int) *checker {
	t.Helper()
	return accuserAfter(t, members, protocol.DialRefused)
}

// accuserAfter returns a node that accuses member 1, because its connections fail for the given reason.
func accuserAfter(t *testing.T, members int, why protocol.DialWhy) *checker {
	t.Helper()
	c := newChecker(t, members, nil)
	c.link(1)
	c.link(2)
	c.run(3*time.Second, 1, 2)
	c.breakLink(1)
	for !c.accuses(1) {
		c.failDial(c.takeDial(1), why)
		if why == protocol.DialRefused {
			c.run(c.d.cfg.ConfirmAfter, 2)
			c.failDial(c.takeDial(1), why)
		} else {
			c.run(time.Second, 2)
		}
	}
	c.out.List = nil
	c.expect("the node accuses member 1", c.accuses(1))
	return c
}

func TestThreeAccusersDeclareAMemberDown(t *testing.T) {
	c := accuser(t, 8)
	c.addOpinion(3, 1, true)
	c.expect("two accusers are not enough", c.status(1) == protocol.StatusSuspect)
	c.addOpinion(4, 1, true)
	c.expect("three accusers declare member 1 down", c.status(1) == protocol.StatusDown)
	c.expect("the result is published at once", c.published(1))
}

func TestOnlyAccusersThatAreAliveCount(t *testing.T) {
	c := accuser(t, 8)
	c.receive(protocol.Record{Entry: entryOf(3, "m3", 1000), Down: 1000})
	c.addOpinion(3, 1, true)  // down
	c.addOpinion(77, 1, true) // unknown
	c.addOpinion(4, 1, true)
	c.expect("only two accusers count", c.status(1) == protocol.StatusSuspect)
}

func TestInSmallClustersAllOtherMembersAreEnough(t *testing.T) {
	c := accuser(t, 2) // the node, the accused member and another one
	c.expect("one of two members is not enough", c.status(1) == protocol.StatusSuspect)
	c.addOpinion(2, 1, true)
	c.expect("two of two members are enough", c.status(1) == protocol.StatusDown)
	c = accuserAfter(t, 3, protocol.DialTimeout)
	c.receive(protocol.Record{Entry: entryOf(3, "m3", 1000), Down: 1000}) // still counts, because it went down a moment ago
	c.addOpinion(2, 1, true)
	c.expect("two accusers are not enough, because member 3 went down a moment ago", c.status(1) == protocol.StatusSuspect)
	c = accuser(t, 3)
	c.receive(protocol.Record{Entry: entryOf(3, "m3", 1000), Down: 1000})
	c.addOpinion(2, 1, true)
	c.expect("two accusers are enough, because the machine of member 1 refuses connections", c.status(1) == protocol.StatusDown)
}

func TestTheEarlierProcessOfARestartedNodeIsNoMissingAccuser(t *testing.T) {
	c := accuserAfter(t, 2, protocol.DialTimeout)
	for i := range 4 { // member 2 was restarted four times
		c.receive(protocol.Record{Entry: entryOf(10+i, "m2", 500), Down: 500})
	}
	c.addOpinion(2, 1, true)
	c.expect("two of two members are enough", c.status(1) == protocol.StatusDown)
}

func TestAccusersThatAreNotHealthyCountHalf(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.link(2)
	c.breakLink(1)
	c.failDial(c.takeDial(1), protocol.DialRefused)
	c.run(900*time.Millisecond, 2)
	c.beLate(4)
	c.run(100*time.Millisecond, 2)
	r, _ := c.d.records.Get(idOf(1))
	c.expect("half an accuser does not make member 1 suspect", r.opinionOf(idOf(0)).HalfWeight && c.status(1) == protocol.StatusAlive)
	c.addOpinion(3, 1, true)
	c.addOpinion(4, 1, true)
	c.expect("two and a half accusers are not enough", c.status(1) == protocol.StatusSuspect)
	c.addOpinion(5, 1, true)
	c.expect("three and a half accusers are enough", c.status(1) == protocol.StatusDown)
}

func TestADenialOutweighsAllAccusersForFiveSeconds(t *testing.T) {
	c := accuser(t, 8)
	c.addOpinion(3, 1, true)
	c.addOpinion(5, 1, false)
	c.addOpinion(4, 1, true)
	c.expect("a denial outweighs three accusers", c.status(1) == protocol.StatusAlive)
	c.addOpinion(6, 1, true)
	c.run(5*time.Second-time.Nanosecond, 2)
	c.expect("the denial is valid for 5 s", c.status(1) == protocol.StatusAlive)
	c.run(time.Nanosecond, 2)
	c.expect("the denial is not valid after 5 s", c.status(1) == protocol.StatusDown)
}

func TestARepeatedDenialIsNotValidForLonger(t *testing.T) {
	c := accuser(t, 8)
	c.addOpinion(5, 1, false)
	r, _ := c.d.records.Get(idOf(1))
	again := r.export()
	for range 5 {
		c.run(time.Second, 2)
		c.receive(again)
	}
	c.expect("member 1 is suspect again", c.status(1) == protocol.StatusSuspect)
}

func TestAPongToAPingSentAfterTheAccusationDeniesIt(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.run(5*time.Second, 1)
	c.out.List = nil
	before := c.d.newPing(c.now)
	c.run(time.Millisecond, 1)
	c.addOpinion(3, 1, true)
	c.expect("member 1 is suspect", c.status(1) == protocol.StatusSuspect)
	c.d.Receive(c.now, 1, idOf(1), protocol.Pong{Seq: before.Seq, Echo: before.Sent, Digest: c.d.digest}, &c.out)
	c.expect("the Pong to an older ping changes nothing", c.status(1) == protocol.StatusSuspect)
	c.pong(0, 1) // the ping that was sent with the accusation
	c.expect("member 1 is alive", c.status(1) == protocol.StatusAlive)
	c.expect("the denial is published at once", c.published(1))
}

func TestAProbeSendsTheOpinionsToTheAccusedMember(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(2)
	r, _ := c.d.records.Get(idOf(1))
	for a := 3; a < 6 && c.dials() == 0; a++ { // until the node is in the committee
		c.addOpinion(a, 1, true)
		c.run(3*time.Second, 2)
	}
	c.acceptDial(c.takeDial(1))
	sent := slices.ContainsFunc(c.out.List, func(o protocol.Output) bool {
		s, ok := o.(protocol.Send)
		if !ok {
			return false
		}
		m, ok := s.Msg.(protocol.SyncRecords)
		return ok && len(m.Records) == 1 && m.Records[0].Entry == r.entry && len(m.Records[0].Opinions) > 0
	})
	c.expect("the accused member receives the opinions", sent)
}

func TestTheCommitteeGrowsByThreeMembersPerSecond(t *testing.T) {
	asked := [4]int{}
	for suspect := 1; suspect <= 60; suspect++ {
		c := newChecker(t, 60, nil)
		c.link((suspect % 60) + 1)
		var ranks []int
		for i := range 61 {
			if i != suspect {
				ranks = append(ranks, i)
			}
		}
		slices.SortFunc(ranks, func(a, b int) int {
			if hashRank(idOf(suspect), 1000, idOf(a)) < hashRank(idOf(suspect), 1000, idOf(b)) {
				return -1
			}
			return 1
		})
		round := slices.Index(ranks, 0) / 3
		c.addOpinion(ranks[59], suspect, true)
		for k := range 4 {
			c.run(10*time.Millisecond, protocol.LinkID((suspect%60)+1))
			if got, want := c.d.probes.Has(idOf(suspect)), k >= round; got != want {
				t.Fatalf("the node has rank %d for suspect %d; after %v it probes the suspect: %v, want %v", slices.Index(ranks, 0), suspect, c.now.Sub(noon), got, want)
			} else if got && k == round {
				asked[k]++
			}
			c.run(990*time.Millisecond, protocol.LinkID((suspect%60)+1))
		}
	}
	if asked[0] == 0 || asked[1] == 0 {
		t.Fatalf("probes by round: %v; the test needs other suspects", asked)
	}
}

func TestASingleAccuserDeclaresAMemberDownAfterTenSecondsAndAProbe(t *testing.T) {
	for _, confirmations := range []int{0, 1} {
		c := accuser(t, 8)
		began := c.now
		want := 10 * time.Second
		if confirmations == 1 {
			c.addOpinion(3, 1, true)
			want = 5583507486 * time.Nanosecond // 10 s - 7 s × log 2 / log 3
		}
		for c.dials() == 0 {
			c.run(time.Millisecond, 2)
		}
		if got := c.now.Sub(began); got.Round(time.Millisecond) != want.Round(time.Millisecond) && got.Round(time.Millisecond) != want.Round(time.Millisecond)+time.Millisecond {
			t.Fatalf("with %d other accusers the last probe began after %v, want %v", confirmations, got, want)
		}
		c.expect("the node waits for the end of the probe", c.status(1) == protocol.StatusSuspect)
		dial := c.takeDial(1)
		if confirmations == 0 {
			c.run(time.Second, 2)
			c.failDial(dial, protocol.DialTimeout)
			c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
			continue
		}
		c.acceptDial(dial)
		c.expect("the Pong denies the accusation", c.status(1) == protocol.StatusAlive && !c.accuses(1))
	}
}

func TestANodeThatIsNoAccuserWaitsTwiceAsLong(t *testing.T) {
	// The only accuser does not decide. The node is in the committee, but its probes have no
	// result because of a limit of the node itself.
	c := newChecker(t, 8, nil)
	c.link(2)
	c.addOpinion(3, 1, true)
	began := c.now
	for c.status(1) == protocol.StatusSuspect && c.now.Sub(began) < 40*time.Second {
		c.run(10*time.Millisecond, 2)
		if p, ok := c.d.probes.Get(idOf(1)); ok {
			dial := protocol.Dial{Tag: p.tag}
			if p.purpose&forFinal == 0 {
				c.failDial(dial, protocol.DialLocal)
				q, _ := c.d.inquiries.Get(idOf(1))
				q.asked = true // do not repeat the probe
			} else {
				c.failDial(dial, protocol.DialTimeout)
			}
		}
	}
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
	if got := c.now.Sub(began); got < 20*time.Second || got > 21*time.Second {
		t.Fatalf("the member was declared down after %v, want 20 s", got)
	}
}

func TestAWorkingLinkStaysOpenIfOthersDeclareThePeerDown(t *testing.T) {
	c := newChecker(t, 8, nil)
	c.link(1)
	c.run(2*time.Second, 1)
	c.out.List = nil
	c.receive(protocol.Record{Entry: entryOf(1, "m1", 1000), Down: 1000})
	c.run(10*time.Second, 1)
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
	c.expect("the link is open", c.d.link(1) != nil && !slices.ContainsFunc(c.out.List, func(o protocol.Output) bool {
		_, ok := o.(protocol.Hangup)
		return ok
	}))
}
