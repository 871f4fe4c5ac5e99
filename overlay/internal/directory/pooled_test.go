package directory

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// pongAfter receives a Pong from member i that has needed the given time.
func (c *checker) pongAfter(i int, rtt time.Duration) {
	c.from(i, protocol.Pong{Echo: c.d.clock(c.now) - rtt, Digest: c.d.digest})
}

// takePinged returns the links on which the node has sent a ping, except that to member 2.
func (c *checker) takePinged() string {
	var links []protocol.LinkID
	for _, send := range take[protocol.Send](c) {
		if _, isPing := send.Msg.(protocol.Ping); isPing && send.Link != 2 {
			links = append(links, send.Link)
		}
	}
	return fmt.Sprint(links)
}

// Two links were opened in a slow moment, so calls over them lose time.
func TestSlowPooledLinksAreMeasuredAgainInTurns(t *testing.T) {
	c := linkedChecker(t, 9)
	for i := range protocol.LinkID(4) {
		c.d.PoolUp(c.now, 3+i, &c.out)
	}
	c.expect("each new link is measured", c.takePinged() == "[3 4 5 6]")
	c.pongAfter(3, 100*time.Millisecond)
	c.pongAfter(4, 100*time.Millisecond)
	c.pongAfter(5, time.Millisecond)
	c.pongAfter(5, 100*time.Millisecond)

	c.run(3 * c.d.cfg.GapMax / 2)
	c.expect("each tick measures one slow link", c.takePinged() == "[3 4 3]")
	c.pongAfter(3, time.Millisecond)
	c.expect("the next follows at once after a recovery", c.takePinged() == "[4]")
	c.d.PoolDown(4)
	c.run(time.Second)
	c.expect("no slow link remains", c.takePinged() == "[]")
}

func TestAPooledLinkThatIsAboutAsSlowAsThePeersIsLeftAlone(t *testing.T) {
	c := newChecker(t, 9, nil)
	c.linkFrom(2)
	c.pongAfter(2, 60*time.Millisecond)
	c.d.PoolUp(c.now, 3, &c.out)
	c.pongAfter(3, 100*time.Millisecond)
	c.run(time.Second)
	c.expect("it is measured once", c.takePinged() == "[3]")

	c.d.Remeasure(c.now, 3, &c.out)
	c.strain()
	c.d.Remeasure(c.now, 3, &c.out)
	c.expect("clock drift is measured only without an overload", c.takePinged() == "[3]")
}

func TestSignsOfASlowMember(t *testing.T) {
	for sign, happen := range map[string]func(*checker){
		"a ping reports a load": func(c *checker) { c.from(2, protocol.Ping{Load: 3}) },
		"a peer responds late":  func(c *checker) { c.pongAfter(2, lateBy+1) },
		"a pooled link responds very late": func(c *checker) {
			c.d.PoolUp(c.now, 3, &c.out)
			c.run(3*time.Second, 2)
			c.pong(0, 3)
		},
		"a probe is slow": func(c *checker) {
			c.connect(c.probe(1, forWatch), 1, "")
			c.run(c.d.cfg.ProbeTimeout / 2)
			c.pong(0, 1001)
		},
		"this node is often late": func(c *checker) {
			for range 3 {
				c.pause(c.d.cfg.GapMax)
			}
		},
	} {
		c := linkedChecker(t, 9)
		happen(c)
		c.expect("a member counts as slow if "+sign, c.d.meter.HasSlowMember(c.now))
	}
}

func TestAPauseOrAnOrdinaryUpdateMakesNoMemberSlow(t *testing.T) {
	c := linkedChecker(t, 9)
	c.d.PoolUp(c.now, 3, &c.out)
	c.pause(2 * time.Second)
	c.pongAfter(2, 2*time.Second)
	c.pongAfter(3, 2*time.Second)
	c.receive(member(1, updated))
	c.expect("no member is slow", !c.d.meter.HasSlowMember(c.now))
	c.expect("the Pongs measure nothing", took[protocol.LinkTiming](c) == 0)
}
