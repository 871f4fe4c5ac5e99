package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTargetsThatTheCallDidNotReachAreCalledDirectly(t *testing.T) {
	s := newSingle(t, 8)
	s.linked(1, 2)
	id := callAll(s)
	s.did()
	s.from(1, took(id, 1))
	s.from(2, took(id, 1))
	s.from(1, protocol.Echo{ID: id, Round: 1, Spread: true, Receipts: receipts([2]int{3, 1}, [2]int{4, 3})})
	s.want("")
	s.from(2, protocol.Echo{ID: id, Round: 1, Spread: true, Receipts: receipts([2]int{6, 5})})
	s.want("Ask=>5 Ask=>6 Ask=>7") // the results of 3 and 4 will return through 1
	s.from(1, protocol.Echo{ID: id, Round: 1, Spread: true, PeerReports: []protocol.PeerReport{reset(1, 3)}})
	s.want("")
	s.passWith(orphanWait-time.Millisecond, id, 1, 2)
	s.want("")
	s.on(s.pooled(4), 4, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1}})
	s.pass(time.Millisecond)
	s.want("Ask=>3") // 4 is an orphan, and reports to the caller
}

func TestTheCallerWaitsForOrphansAfterABrokenLink(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.did()
	s.from(1, protocol.Echo{ID: id, Round: 1, Spread: true, Receipts: receipts([2]int{2, 1}, [2]int{3, 2}), PeerReports: []protocol.PeerReport{reset(1, 2)}})
	s.from(1, results(id, 1, true, 1))
	s.want("replied/yes")
	s.on(s.pooled(2), 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Receipts: receipts([2]int{2, 1}, [2]int{3, 2})}})
	s.pass(orphanWait)
	s.want("Ask=>4") // 2 reports to the caller, and 3 to 2
	s.down(1002, 2)
	s.on(s.pooled(2), 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Receipts: receipts([2]int{2, 1})}})
	s.pass(orphanWait)
	s.want("KeepOpen") // for the next call; no Ask, because 2 has reported again
	s.down(1002, 2)
	s.want("")
	s.pass(orphanWait)
	s.want("Ask=>2 Ask=>3")
}

func TestTheCallerDoesNotWaitForAnOrphanWhoseLinkBroke(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1)
	id := callAll(s)
	s.on(s.pooled(2), 2, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Spread: true, Receipts: receipts([2]int{3, 2})}})
	s.from(1, protocol.Echo{ID: id, Round: 1, Spread: true, Receipts: receipts([2]int{1, 0})}) // its handler is slow
	s.pass(orphanWait)
	s.did()
	s.down(1002, 2)
	s.want("")
	s.pass(orphanWait)
	s.want("KeepOpen Ask=>2 Ask=>3")
}

func TestDirectRequestsContainThePayload(t *testing.T) {
	s := newSingle(t, 4, func(c *Config) { c.Receiver.CallsMax = 1 })
	s.linked(1)
	id := callAll(s, func(in *protocol.StartCall) { in.Request.Payload = []byte("body") })
	s.from(1, protocol.Echo{ID: id, Round: 1, Final: true, Spread: true})
	s.from(1, s.call(1, 1)) // the table is full, but an open call is not removed
	s.down(s.pooled(2), 2)
	for _, a := range outputs[protocol.Ask](s) {
		if string(a.Call.Request.Payload) != "body" {
			t.Error("an ask without its body")
		}
	}
	s.did()
	s.on(s.pooled(2), 2, answer(id, 2))
	s.want("replied/yes")
}

func TestReceiptsOfAnEarlierRoundAreNotUsedAsPaths(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1, 2, 3, 4)
	id := callAll(s)
	s.down(4, 4) // the call is forwarded now
	s.did()
	s.on(s.pooled(4), 4, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 0, Receipts: receipts([2]int{4, 1})}})
	s.from(1, took(id, 1))
	for _, i := range []int{1, 2, 3} {
		s.from(i, protocol.Echo{ID: id, Round: 1, Spread: true})
	}
	s.want("Ask=>4")
}

func TestALateReceiptDoesNotReplaceAnOrphansPath(t *testing.T) {
	s := newSingle(t, 4)
	s.linked(1)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.on(s.pooled(3), 3, protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Spread: true}})
	s.did()
	s.from(1, protocol.Echo{ID: id, Round: 1, Spread: true, Receipts: receipts([2]int{3, 2}), PeerReports: []protocol.PeerReport{reset(1, 2)}})
	s.passWith(orphanWait, id, 1)
	s.want("Ask=>2")
}

func TestTargetsBehindASilentNodeAreCalledDirectly(t *testing.T) {
	s := newSingle(t, 6)
	s.linked(1)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.did()
	s.from(1, protocol.Echo{ID: id, Round: 1, Receipts: receipts([2]int{2, 1}, [2]int{3, 2}), PeerReports: []protocol.PeerReport{
		{Witness: nodeID(1), Node: nodeID(2), Kind: protocol.ReportSilent},
	}})
	s.want("") // the call has just reached more targets
	s.pass(4 * echo.AliveMin)
	s.want("Ask=>2 Ask=>3 Ask=>4 Ask=>5") // the result of 3 would have to pass 2
}

func TestTargetsBehindASilentNeighborAreCalledDirectly(t *testing.T) {
	s := newSingle(t, 5)
	s.linked(1, 2)
	id := callAll(s)
	s.from(1, took(id, 1))
	s.from(2, took(id, 1))
	s.from(1, protocol.Echo{ID: id, Round: 1, Receipts: receipts([2]int{3, 1})})
	s.did()
	s.pass(4*echo.AliveMin + 4*echo.HopMin - time.Millisecond)
	s.want("")
	s.pass(time.Millisecond)
	s.want("Ask=>1 Ask=>2 Ask=>3 Ask=>4")
}
