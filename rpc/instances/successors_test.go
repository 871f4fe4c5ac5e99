package instances

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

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
		old := inGroup(protocol.ReturnsGroup, stopped(2, "b", "m"))
		table := tableWith(c.list, append(c.successor, old)...)

		next := table.TakenOver(&Instance{Name: "b", Member: old})

		expect(t, situation, next != nil, c.want)
	}
}

func TestAnInstanceThatHasEndedStaysSoWhenItsAddressIsUsedAgain(t *testing.T) {
	ended := inGroup(protocol.EndedGroup, stopped(2, "b", "m"))
	restarted := inGroup(protocol.ReturnsGroup, advertising(stopped(3, "c", "m"), addr(2)))
	table := tableWith(nil, ended, restarted, advertising(alive(4, "d"), addr(2)))

	expect(t, "the application of b", table.LeavesApplication(ended), false)
	expect(t, "the application of c", table.LeavesApplication(restarted), true)
}
