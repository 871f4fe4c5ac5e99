package multicall

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func bodyOf(m protocol.Call) protocol.CallBody {
	return protocol.CallBody{ID: m.ID, Payload: make([]byte, m.Size)}
}

// pulling returns a node with the neighbors 1 to 4. Some of them have announced a large call of node 4.
func pulling(t *testing.T, sources ...int) (*single, protocol.Call) {
	s := linkedSingle(t, 5, 1, 2, 3, 4)
	m := s.call(4, 1, announcing(large))
	for _, i := range sources {
		s.from(i, m)
	}
	s.did()
	return s, m
}

func TestALargeRequestTravelsWithItsCallOnlyInOneHop(t *testing.T) {
	for members, want := range map[int]int{2: large, 3: 0} {
		s := linkedSingle(t, members, 1)
		callAll(s, carrying(large))
		s.expect(fmt.Sprint("it carries ", want), len(latest[protocol.Call](s).Request.Payload) == want)
	}
}

func TestALargeCallIsForwardedWhenItsPayloadArrives(t *testing.T) {
	s, m := pulling(t, 1, 2)
	s.from(1, bodyOf(m))
	s.want("Call>3 Call>4 Dispatch")
	s.from(3, m)
	s.pass(time.Second)
	s.wantOnly("Pull", "")
}

func TestANodeWithoutThePayloadReportsItsSpreadOnlyIfAllNeighborsHaveTheCall(t *testing.T) {
	s, m := pulling(t, 1, 2, 3)
	s.pass(echo.AliveMin)
	s.expect("node 4 may still need it", !latest[protocol.Echo](s).Spread)
	s.from(4, m)
	s.pass(echo.Flush)
	s.expect("no node needs it", latest[protocol.Echo](s).Spread)
}

func TestEachFurtherSourceIsAskedMuchLater(t *testing.T) {
	s, _ := pulling(t, 1, 2, 3)
	s.pass(900 * time.Millisecond)
	s.wantOnly("Pull", "Pull>2")
	s.pass(100 * time.Millisecond)
	s.wantOnly("Pull", "Pull>3")
}

func TestAfterASlowPayloadTheNextSourceIsAskedLater(t *testing.T) {
	s, m := pulling(t, 1)
	s.pass(time.Second)
	s.from(1, bodyOf(m))
	next := s.call(4, 2, announcing(large))
	s.from(1, next)
	s.from(2, next)
	s.pass(time.Second)
	s.wantOnly("Pull", "Pull>1")
}

func TestABusySourceHasHalfOfTheTimeUnlessItIsTheCaller(t *testing.T) {
	for source, want := range map[int]string{1: "Pull>2", 4: ""} {
		s, _ := pulling(t, source, 2)
		for range 3 {
			s.wantOnly("Pull", "")
			s.busy(source)
			s.pass(2 * time.Second)
		}
		s.wantOnly("Pull", want)
	}
}

// The other sources may all be waiting for one node that hangs.
func TestADirectRequestMakesTheCallerTheNextSource(t *testing.T) {
	s, m := pulling(t, 1, 2)
	s.from(4, protocol.Ask{Call: m})
	s.want("Answer>4 Pull>4")
}

func TestANodeDoesNotLeaveASlowParentThatIsTheCaller(t *testing.T) {
	s, m := pulling(t, 4, 2)
	s.pass(200 * time.Millisecond)
	s.from(2, bodyOf(m))
	s.wantOnly("Echo", "")
}

func TestTheBytesThatAreRequestedOverOneLinkHaveALimit(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	call := func(seq uint64) protocol.Call { return s.call(1, seq, announcing(1<<20)) }
	for seq := range uint64(11) {
		s.from(1, call(1+seq))
	}
	s.expect("8 MiB are requested", number[protocol.Pull](s) == 8)
	s.from(1, bodyOf(call(1)))
	s.from(1, protocol.Cancel{ID: call(2).ID})
	s.pass(10 * time.Millisecond)
	s.expect("two more follow", number[protocol.Pull](s) == 10)

	s.from(1, call(12))
	s.from(2, protocol.Pull{ID: call(12).ID})
	s.expect("a payload for another node does not wait", number[protocol.Pull](s) == 11)
}

func TestALatePayloadRestoresTheDeadline(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	m := s.call(1, 1, announcing(large), besideSlow)
	s.from(1, m)
	s.from(1, protocol.CallBody{ID: m.ID, Gone: true})
	s.failed(1, protocol.Pull{ID: m.ID})
	s.from(1, bodyOf(m))
	s.pass(20 * time.Second)
	s.expect("the handler runs", number[protocol.Dispatch](s) == 1 && number[protocol.CancelDispatch](s) == 0)
}

func TestAPayloadWithoutMemoryEndsTheCallAndTheWaitOfOtherNodes(t *testing.T) {
	hasRoom := true
	s := newSingle(t, 3, func(cfg *Config) { cfg.Receiver.Room = func(int) bool { return hasRoom } })
	s.linked(1, 2)
	m := s.call(1, 1, announcing(large))
	s.from(1, m)
	s.from(2, protocol.Pull{ID: m.ID})

	hasRoom = false
	m.Request.Payload = bodyOf(m).Payload
	s.from(1, protocol.Ask{Call: m})
	s.from(1, bodyOf(m))

	s.expect("node 2 must ask elsewhere", latest[protocol.CallBody](s).Gone)
	s.expect("it rejects the call", latest[protocol.Echo](s).Results[0].Result.Outcome == protocol.Overloaded)
	s.from(1, s.call(1, 2))
	s.wantOnly("Dispatch", "Dispatch")
}

func TestSourcesAndWaitingNodesHaveLimits(t *testing.T) {
	s, m := pulling(t, 1)
	for i := range 70 {
		link := s.pooled(i)
		s.on(link, 2, m)
		s.on(link, 2, protocol.Pull{ID: m.ID})
	}
	s.expect("64 nodes wait for the payload", number[protocol.CallBody](s) == 6)
	for i := range 70 {
		s.on(s.pooled(i), 2, protocol.Ask{Call: m})
	}
	s.down(1, 1)
	for i := range 70 {
		s.on(s.pooled(i), 2, protocol.CallBody{ID: m.ID, Gone: true})
	}
	s.expect("63 other sources and the caller are asked", number[protocol.Pull](s) == 64)

	s.from(4, bodyOf(m))
	s.did()
	s.result(m.ID, reply("x"))
	s.expect("16 nodes wait for the result", number[protocol.Answer](s) == 16)
}

func TestTheCallerIsNotAskedWhileAnotherSourceMayRespond(t *testing.T) {
	s, _ := pulling(t, 1, 2)
	s.down(2, 2)
	s.pass(time.Second)
	s.wantOnly("Pull", "")
}
