package instances

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestANewSidecarStandsForTheMethodsOfItsLastPredecessor(t *testing.T) {
	s := servingM()
	s.Predecessors = true
	inherits := func(processes ...*protocol.Member) bool { return tableWith(nil, processes...).HasHeir(now, s) }
	old, heir := stopped(3, "b", "m"), joined(0, alive(9, "b"))

	expect(t, "it has just joined", inherits(old, heir), true)
	expect(t, "its applications have had their time", inherits(old, joined(restart.Reconnect, alive(9, "b"))), false)
	expect(t, "it has stopped too", inherits(old, joined(0, stopped(9, "b"))), false)
	expect(t, "the predecessor may never have existed", inherits(doubted(stopped(3, "b", "m")), heir), false)
	expect(t, "only an earlier process served", inherits(old, stopped(4, "b"), heir), false)
	expect(t, "the earlier one is listed later", inherits(old, stopped(2, "b"), heir), true)

	s.Predecessors = false
	expect(t, "the call is for a sample", inherits(old, heir), false)
}

func TestAMemberHasArrivedByTheLocalClockUnlessThatIsTooLate(t *testing.T) {
	const s = time.Second
	for situation, c := range map[string]struct{ ownAge, age, seen, want time.Duration }{
		"it has taken a while to join":       {time.Hour, 3 * s, s, s},
		"it has been suspect since":          {time.Hour, time.Minute, s, time.Minute},
		"it ran before this node":            {2 * s, 3 * s, s, 3 * s},
		"the same, but the clocks are ahead": {-2 * s, -s, s, s},
	} {
		self, m := aged(c.ownAge, alive(1, "a")), aged(c.age, since(c.seen, alive(2, "b")))
		table := Compare(now, &protocol.Roster{Self: self.Entry.ID, Members: members{self, m}}, &List{})
		expect(t, situation, now.Sub(table.arrivalOf(m)), c.want)
	}
}

func TestOnlyTheLastPredecessorShowsThatAnApplicationMayStillServe(t *testing.T) {
	wasServed := func(before ...*protocol.Member) bool {
		return tableWith(nil, append(before, alive(9, "b"))...).WasServed("b", peer.ID{9}, "m")
	}

	expect(t, "it served", wasServed(stopped(3, "b", "m")), true)
	expect(t, "its instance had ended", wasServed(inGroup(protocol.EndedGroup, stopped(3, "b", "m"))), false)
	expect(t, "only an earlier one served", wasServed(stopped(3, "b", "m"), stopped(4, "b")), false)
	expect(t, "the earlier one is listed later", wasServed(stopped(3, "b", "m"), stopped(2, "b")), true)
}
