package instances

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestASidecarThatHasEndedIsSelectedIfItsInstanceMayServeTheMethod(t *testing.T) {
	pods := records{pod(2, "w-2", Serving), pod(3, "w-3", Serving), pod(4, "w-4", Serving)}
	isSelected := func(s *Selector, processes ...*protocol.Member) bool {
		table := tableWith(pods, processes...)
		return table.Matcher(now, s)(table.Named("w-2"))
	}
	s, idle, other := servingM(), stopped(2, "w-2"), stopped(2, "w-2", "x")
	crashed := since(0, dead(4, "w-4"))

	expect(t, "it had no method", isSelected(s, idle), true)
	expect(t, "it had another one", isSelected(s, other), false)
	expect(t, "it was a gateway", isSelected(s, inGroup(GatewayGroup, stopped(2, "w-2"))), false)
	expect(t, "a sibling serves", isSelected(s, other, alive(3, "w-3", "m"), alive(4, "w-4")), true)
	expect(t, "its living siblings do not", isSelected(s, idle, alive(3, "w-3"), crashed), false)
	expect(t, "no sibling lives", isSelected(s, idle, crashed), true)
	expect(t, "it lives, and speaks for itself", isSelected(s, alive(2, "w-2"), alive(3, "w-3", "m")), false)

	s.Group = "g"
	expect(t, "it was in no such group", isSelected(s, idle), false)
	expect(t, "only it was", isSelected(s, inGroup("g", idle), alive(3, "w-3", "m")), true)
}

func TestAnInstanceThatNeverJoinedIsSelectedByItsRecord(t *testing.T) {
	r := pod(2, "w-2", Serving)
	r.Zone = "east"
	r.Labels = map[string]string{"tier": "cache"}
	selected := func(s Selector) string { return namesOf(tableWith(records{r}).Select(now, &s)) }

	expect(t, "any zone", selected(Selector{}), "a w-2!")
	expect(t, "its zone", selected(Selector{Zone: "east"}), "w-2!")
	expect(t, "another zone", selected(Selector{Zone: "west"}), "")
	expect(t, "another value", selected(Selector{Labels: map[string]string{"tier": "web"}}), "")
	expect(t, "an empty label that it lacks", selected(Selector{Labels: map[string]string{"other": ""}}), "")
	expect(t, "named nodes", selected(Selector{IDs: []peer.ID{{1}, {7}}}), "a")
}

func TestMembersOutsideOfKubernetesDoNotSpeakForAnAddress(t *testing.T) {
	table := tableWith(records{pod(2, "0-2", Serving), address(3)})

	expect(t, "selected", namesOf(table.Select(now, servingM())), "0-2! "+addr(3)+"!")
}

func TestANameStandsForTheNextSidecarAndAnIDDoesNot(t *testing.T) {
	old, next := stopped(2, "b"), alive(3, "b")
	table := tableWith(records{address(3)}, old, next)
	s := &Selector{IDs: []peer.ID{old.Entry.ID}}
	expect(t, "by name", table.Select(now, s)[0].Member, next)

	s.Processes = map[string]*protocol.Member{"b": old}
	selected := table.Select(now, s)
	expect(t, "by ID, so that the overlay gives the result", namesOf(selected), "b")
	expect(t, "its process later", table.Current(selected[0]).Member, old)
	expect(t, "long gone, and on no list", namesOf(tableWith(nil, old).Select(now, s)), "b")
}

func TestARollingCallPostponesAnUnlistedCrashOnlyWithARecovery(t *testing.T) {
	order := func(list records, hasRecovery bool) string {
		table := tableWith(list, since(0, dead(2, "b")), alive(3, "c"), stopped(4, "d"))
		return namesOf(table.MissingLast(now, table.Select(now, &Selector{}), hasRecovery))
	}

	expect(t, "without a recovery", order(records{address(4)}, false), "a b c d!")
	expect(t, "with one", order(nil, true), "a c b")
}

func TestAPodThatHasJustCrashedNeedsNoPlan(t *testing.T) {
	table := tableWith(records{pod(2, "b", Serving)}, since(0, dead(2, "b")))

	expect(t, "the overlay alone gives it its result", table.IsPlain(now, &Selector{}), true)
}
