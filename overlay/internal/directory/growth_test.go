package directory

import (
	"fmt"
	"testing"
	"time"
)

// Joining nodes overload their contacts before any node is strained.
func TestANodeNeedsMoreEvidenceWhileALargeClusterGrows(t *testing.T) {
	for situation, s := range map[string]struct {
		members, added int
		hasSlow, want  bool
	}{
		"four join":                         {20, 4, false, true},
		"three join":                        {20, 3, false, false},
		"less than an eighth join":          {48, 5, false, false},
		"the cluster is small":              {4, 4, false, false},
		"a small cluster has a slow member": {4, 4, true, true},
	} {
		c := newChecker(t, s.members, nil)
		c.receiveAll(101, 100+s.added)
		if s.hasSlow {
			c.d.meter.NoteSlow(c.now, idOf(2))
		}
		c.expect(fmt.Sprintf("%s: unsure is %t", situation, s.want), c.d.isUnsure(c.record(1)) == s.want)

		c.skip(joinFor)
		c.expect("the growth has ended", !c.d.isUnsure(c.record(1)))
		c.receive(member(200))
		c.expect("one more member does not continue it", !c.d.isUnsure(c.record(1)))
	}
}

func TestASteadyGrowthIsCountedAnewEachMinute(t *testing.T) {
	c := newChecker(t, 20, nil)
	for i := range 13 {
		c.receive(member(100 + i))
		c.expect("it counts from the fourth member of a minute", c.d.isJoining() == (i%12 >= 3))
		c.skip(5 * time.Second)
	}
}

func TestRecordsOfEndedMembersDoNotProlongAGrowth(t *testing.T) {
	c := newChecker(t, 20, nil)
	c.receiveAll(101, 104)
	c.skip(joinFor / 2)
	c.receive(member(105, asDown))
	c.receive(member(106, asLeft))
	c.skip(joinFor / 2)
	c.expect("the growth has ended", !c.d.isJoining())
}

func TestANewNodeInALargeClusterNeedsMoreEvidenceForTenSeconds(t *testing.T) {
	c := startingChecker(t)
	c.receiveAll(1, 3)
	c.d.meter.NoteSlow(c.now, idOf(2))
	c.expect("four nodes cannot overload each other", !c.d.isJoining())
	c.receiveAll(4, 20)
	c.expect("it is unsure", c.d.isJoining())
	c.expect("the members of its first list are not new", c.d.isCalm(c.now) && c.waiting() == 0)
	c.d.received(c.now, &c.out)
	c.expect("it is still unsure", c.d.isJoining())
	c.skip(joinFor)
	c.expect("it is sure", !c.d.isJoining())
}
