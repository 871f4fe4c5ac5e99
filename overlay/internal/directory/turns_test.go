package directory

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAPeerThatPingsSavesHalfOfTheOwnPings(t *testing.T) {
	const rounds = 5 * turnPings
	if own := countOwnPings(rounds); own > rounds/2 {
		t.Errorf("%d pings, want at most %d", own, rounds/2)
	}
}

// countOwnPings returns how many pings a node sends to a peer that pings in each round.
func countOwnPings(rounds int) int {
	const stepsPerRound = 100
	d := newDirectory(idOf(0), nil)
	out := &protocol.Out{}
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, out)
	now := noon
	count := 0
	for step := range rounds * stepsPerRound {
		for _, ping := range sentIn[protocol.Ping](out) {
			count++
			d.Receive(now, 1, idOf(1), protocol.Pong{Seq: ping.Seq, Echo: ping.Sent, Digest: d.digest}, out)
		}
		if step%stepsPerRound == 0 {
			d.Receive(now, 1, idOf(1), protocol.Ping{Digest: d.digest}, out)
		}
		now, out = wait(d, now, d.cfg.PingEvery/stepsPerRound)
	}
	return count
}

func TestWithAnySignOfTroubleBothNodesPing(t *testing.T) {
	for sign, happen := range map[string]func(*checker, *protocol.Ping){
		"":                           func(*checker, *protocol.Ping) {},
		"a ping has no response":     func(c *checker, _ *protocol.Ping) { c.d.ping(c.now, c.d.link(2), &c.out) },
		"the digests differ":         func(_ *checker, m *protocol.Ping) { m.Digest++ },
		"the peer is in doubt":       func(c *checker, _ *protocol.Ping) { c.d.inquire(c.record(2)) },
		"the peer is unreachable":    func(c *checker, _ *protocol.Ping) { c.d.setUnreached(idOf(2), true) },
		"the peer is late":           func(_ *checker, m *protocol.Ping) { m.Load = 1 },
		"this node is late":          func(c *checker, _ *protocol.Ping) { c.beLate(1) },
		"a member is slow":           func(c *checker, _ *protocol.Ping) { c.d.meter.NoteSlow(c.now, idOf(3)) },
		"the round trip has changed": func(c *checker, _ *protocol.Ping) { c.pongAfter(2, time.Second/10) },
		"the peer's turn is over": func(c *checker, m *protocol.Ping) {
			for range turnPings - 1 {
				c.from(2, *m)
				c.run(time.Second)
			}
		},
	} {
		c := linkedChecker(t, 3)
		ping := protocol.Ping{Digest: c.d.digest}
		c.from(2, ping)
		happen(c, &ping)
		c.from(2, ping)
		c.out.List = nil
		c.run(time.Second)
		c.expect("it skips its ping unless "+sign, (took[protocol.Ping](c) == 0) == (sign == ""))
	}
}

func TestAPingHasALowerBoundOfThePeersClock(t *testing.T) {
	c := linkedChecker(t, 3)
	c.from(2, protocol.Pong{Received: time.Hour, Sent: time.Hour})
	c.pause(time.Second)
	c.expect("it allows for drift", take[protocol.Ping](c)[0].YourClock == time.Hour+999*time.Millisecond)
}

func TestALinkThatReceivesDataIsNotSilent(t *testing.T) {
	c := linkedChecker(t, 3)
	for range 5 {
		c.run(2 * time.Second)
		c.d.Receiving(2)
	}
	c.expect("the peer is not probed", c.dials() == 0)
}

func TestImpossiblePongsAreIgnored(t *testing.T) {
	c := linkedChecker(t, 3)
	for _, m := range []protocol.Pong{{Echo: -1}, {Echo: time.Hour}, {Received: 1}, {Seq: 100}} {
		c.from(2, m)
		c.expect(fmt.Sprintf("it ignores %+v", m), took[protocol.Ignored](c) == 1)
	}
}

func TestOnlyNodesThatAreNotPeersAreToldTheComponent(t *testing.T) {
	c := linkedChecker(t, 3)
	c.d.Roster()
	c.d.SetComponent(idOf(1))
	c.from(2, protocol.Ping{})
	c.from(3, protocol.Ping{})
	pongs := take[protocol.Pong](c)
	c.expect("only member 3 gets it", pongs[0].Component.IsZero() && pongs[1].Component == idOf(1))
	c.expect("the roster has it", c.d.Roster().Component == idOf(1))
}

// Peers that started together would otherwise all detect a failure equally late.
func TestPingsHaveARandomPhase(t *testing.T) {
	c := newChecker(t, 0, nil)
	c.expect("it is not the start", c.d.Beat().Before(noon))
}

func TestASteadyRoundTripIsNoTroubleAndTheFastestIsTheMeasure(t *testing.T) {
	c := newChecker(t, 3, nil)
	c.linkFrom(2)
	for range turnPings + 1 {
		c.run(time.Second)
		c.pongAfter(2, 2*lateBy)
	}
	c.from(2, protocol.Ping{Digest: c.d.digest})
	c.expect("a distant peer gets its turn", c.d.link(2).pingAt.Sub(c.now) > time.Second)

	c.d.PoolUp(c.now, 3, &c.out)
	c.pongAfter(3, time.Millisecond)
	c.pongAfter(2, time.Millisecond)
	c.expect("no member is slow", !c.d.meter.HasSlowMember(c.now))
	c.pongAfter(2, 2*lateBy)
	c.expect("the same round trip is late now", c.d.meter.HasSlowMember(c.now))
}
