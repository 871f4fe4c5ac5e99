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
	inherits := func(processes ...*protocol.Member) bool { return tableWith(nil, processes...).Inherits(now, s) }
	old, heir := stopped(3, "b", "m"), joined(0, alive(9, "b"))

	expect(t, "it has just joined", inherits(old, heir), true)
	expect(t, "no application has reached it", inherits(old, joined(time.Hour, alive(9, "b"))), true)
	expect(t, "one has, and more may", inherits(old, joined(0, alive(9, "b", "x"))), true)
	expect(t, "they have had their time", inherits(old, joined(restart.Reconnect, alive(9, "b", "x"))), false)
	rumored := doubted(stopped(3, "b", "m"))
	expect(t, "the predecessor may never have existed", inherits(rumored, heir), true)
	expect(t, "the same a moment later", inherits(rumored, joined(restart.Reconnect, alive(9, "b"))), false)
	expect(t, "a sidecar without an application came between", inherits(old, stopped(4, "b"), heir), true)
	expect(t, "a later one saw the end", inherits(old, ended(stopped(4, "b")), heir), false)
	expect(t, "the earlier one is listed later", inherits(old, stopped(2, "b"), heir), true)

	second := doubted(alive(10, "b", "m"))
	second.Second = true
	expect(t, "a dead one still looks alive", inherits(alive(3, "b"), second), true)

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
		self, m := joined(c.ownAge, alive(1, "a")), aged(c.age, since(c.seen, alive(2, "b")))
		table := Compare(now, &protocol.Roster{Self: self.Entry.ID, Members: members{self, m}}, &List{}, NoRoll)
		expect(t, situation, now.Sub(table.arrivalOf(m)), c.want)
	}
}

func TestTheLastSidecarWithAnApplicationShowsThatAnApplicationMayStillServe(t *testing.T) {
	wasServed := func(before ...*protocol.Member) bool {
		table := tableWith(nil, append(before, alive(9, "b"))...)
		return table.wasServed(&Failure{Node: peer.ID{9}, Method: "m", After: table.Named("b")})
	}

	lagging := tableWith(nil, stopped(3, "b", "m"), ended(stopped(4, "b")))
	f := &Failure{Node: peer.ID{9}, Method: "m", After: lagging.Named("b")}
	expect(t, "the table lacks the sidecar, and the last one has ended", lagging.wasServed(f), false)
	expect(t, "it served", wasServed(stopped(3, "b", "m")), true)
	expect(t, "its instance had ended", wasServed(ended(stopped(3, "b", "m"))), false)
	expect(t, "the next one had no application", wasServed(stopped(3, "b", "m"), stopped(4, "b")), true)
	expect(t, "the earlier one is listed later", wasServed(stopped(3, "b", "m"), stopped(2, "b")), true)
}

func TestOnlyASidecarThatMayHaveTheApplicationTakesOverAnAddress(t *testing.T) {
	for situation, c := range map[string]struct {
		list      records
		successor members
		want      bool
	}{
		"a new name":             {nil, members{advertising(alive(3, "c"), addr(2))}, true},
		"it has never responded": {nil, members{doubted(advertising(alive(3, "c"), addr(2)))}, false},
		"a pod, which has its own application": {
			records{pod(2, "cart-0", Serving)}, members{advertising(alive(3, "cart-0"), addr(2))}, false,
		},
	} {
		old := returning(stopped(2, "b", "m"))
		table := tableWith(c.list, append(c.successor, old)...)

		next := table.TakenOver(&Instance{Name: "b", Member: old})

		expect(t, situation, next != nil, c.want)
	}
}

func TestAnInstanceThatHasEndedStaysSoWhenItsAddressIsUsedAgain(t *testing.T) {
	restarted := returning(advertising(stopped(3, "c", "m"), addr(2)))
	table := tableWith(nil, ended(stopped(2, "b", "m")), restarted, advertising(alive(4, "d"), addr(2)))

	expect(t, "the application of b", table.Named("b").leavesApplication(), false)
	expect(t, "the predecessor of d", table.Named("d").predecessor, restarted)
}
