package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestAMemberCannotBeReportedDownAllTheTime reports a member as down ten times per second: with a statement, with a tombstone, and with a tombstone
// of a much higher incarnation. The observer receives them first.
func TestAMemberCannotBeReportedDownAllTheTime(t *testing.T) {
	c := newCluster(t, 1, 10, regular(1, 10, 5), nil)
	c.settle(5 * time.Second)
	victim, observer := c.nodes[4], c.nodes[7]
	const attack = time.Minute
	down := time.Duration(0)
	for i := range uint64(attack / (100 * time.Millisecond)) {
		e := victim.d.Self()
		rec := protocol.Record{Entry: e, Down: e.Incarnation}
		if i%3 > 0 {
			rec = protocol.Record{Tombstone: &protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: e.Incarnation + i%3*i}}
		}
		c.flood(observer, nil, [2]uint64{1000, i}, idOf(1000), []protocol.Record{rec})
		for range 10 {
			c.run(10 * time.Millisecond)
			if m := observer.d.Member(victim.id); m == nil || m.Status == protocol.StatusDown {
				down += 10 * time.Millisecond
			}
		}
	}
	incarnations := map[uint64]bool{}
	for _, ch := range observer.changes {
		if ch.Member.Entry.ID == victim.id {
			incarnations[ch.Member.Entry.Incarnation] = true
		}
	}
	ended := len(incarnations) - 1
	t.Logf("the member went down %d times within %v, for %v together", ended, attack, down)
	if most := oftenMin + int(attack/settleSelfFor) + 1; ended < oftenMin/2 || ended > most {
		t.Errorf("the member went down %d times, want at most %d", ended, most)
	}
	if down > attack/10 {
		t.Errorf("the member was down for %v of %v", down, attack)
	}
	c.settle(2 * settleFor)

	// A true statement only waits.
	c.kill(victim)
	took := c.runUntil(2*settleFor, func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return n != victim && n.d.Member(victim.id).Status != protocol.StatusDown })
	})
	t.Logf("all nodes noticed its real end after %v", took)
}

func TestAMemberThatHasReturnedOftenIsNotDownAgainForTenSeconds(t *testing.T) {
	c := newChecker(t, 10, nil)
	report := member(1, returned(oftenMin), asDown)
	for range 2 {
		c.receive(report)
		c.expect("member 1 is alive", c.status(1) == protocol.StatusAlive)
	}
	c.skip(settleFor)
	c.receive(report)
	c.expect("member 1 is down", c.status(1) == protocol.StatusDown)
}

func TestANodeThatHasReturnedOftenReturnsOnlyEveryTwoSeconds(t *testing.T) {
	for _, statement := range []func(*protocol.Record){asDown, asTombstone} {
		c := newChecker(t, 10, nil)
		for range 2 * oftenMin {
			c.receive(member(0, c.asSelf, statement))
		}
		c.skip(settleSelfFor)
		c.receive(member(0, c.asSelf, statement))
		c.expect("it has returned 17 times", c.d.Self().Incarnation-c.d.Self().Started == oftenMin+1)
	}
}

func TestATombstoneIsRaisedAtOnceOnlyForAMemberThatHasRarelyReturned(t *testing.T) {
	c := newChecker(t, 10, nil)
	isRaisedBy := func(returns uint64) bool {
		c.receive(member(1, returned(returns), asTombstone))
		have, _ := c.d.tombstones.Get(idOf(1))
		return have.Incarnation == 1000+returns
	}
	c.expect("a higher one counts", isRaisedBy(0) && isRaisedBy(2) && !isRaisedBy(1))
	c.expect("a much higher one waits", !isRaisedBy(oftenMin))
	c.skip(settleFor)
	c.expect("it counts later", isRaisedBy(oftenMin))
}
