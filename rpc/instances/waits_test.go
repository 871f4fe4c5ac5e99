package instances

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestEachSignOfLifeMakesAnInstanceWorthAnotherWait(t *testing.T) {
	list := records{address(2), address(3)}
	table := tableWith(list, stopped(2, "b"))
	var waits Waits
	waits.Add(now, table, table.Named("b"), time.Minute)
	waits.Add(now, table, table.Named("b"), time.Second)
	waits.Add(now, table, table.Named(addr(3)), time.Minute)
	isInVain := func(m *protocol.Member) bool { return waits.IsInVain(now, tableWith(list, m).Named("b"), time.Minute) }

	expect(t, "only shorter and other waits have followed", isInVain(stopped(2, "b")), true)
	expect(t, "another sidecar came and went", isInVain(advertising(stopped(4, "b"), addr(2))), false)
	expect(t, "the same one was back", isInVain(since(0, stopped(2, "b"))), false)
}
