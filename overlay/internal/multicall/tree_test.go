package multicall

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Other nodes can get the floods in the other order. A mix of two trees would cut nodes off.
func TestOfConcurrentFloodsTheNewerOneLeavesItsTree(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1, 2, 3)
	isConcurrent := func(m *protocol.Call) { m.Oldest = 1 }
	older := s.call(5, 1, isConcurrent)
	newer := s.call(5, 2, isConcurrent)
	s.from(1, newer)
	s.from(1, older)
	s.from(2, protocol.CallDuplicate{ID: newer.ID, Round: echo.Forwarded})
	s.from(3, protocol.CallDuplicate{ID: older.ID, Round: echo.Forwarded})
	s.did()
	s.from(1, s.call(5, 3, func(m *protocol.Call) { m.Round = echo.Tree }))
	s.want("Call>3 Dispatch")
}

// A direct request to each node behind the hole would cost a handshake, and fail behind a firewall.
func TestACallIsFloodedIfItsTreeHasAHole(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1)
	callAll(s)
	s.did()
	id := callAll(s)
	s.want("Call>1")
	s.from(1, results(id, echo.Tree, true, 1))
	s.want("replied/yes Call>1")
}
