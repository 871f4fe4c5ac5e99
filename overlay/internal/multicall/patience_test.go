package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestLargeUnconfirmedRequestsToOneNodeHaveALimit(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	payload := carrying(1 << 20)
	for range 17 {
		callAll(s, toNodes(1, 1), payload)
	}
	s.expect("16 MiB are sent", number[protocol.Ask](s) == 16)
	callAll(s, toNodes(1, 1))
	s.expect("a small request passes", number[protocol.Ask](s) == 17)
}

func TestEachNodeHasItsOwnLimitOfUnconfirmedRequests(t *testing.T) {
	s := newSingle(t, 3, func(cfg *Config) { cfg.Caller.Requests.Unconfirmed = 2 })
	for range 3 {
		callEach(s, 1, 2)
	}
	s.want("Ask=>1 Ask=>2 Ask=>1 Ask=>2")
}

func TestARequestThatMayStillBeOnItsWayIsRepeatedLater(t *testing.T) {
	for name, c := range map[string]struct {
		bytes, busy int
		want        time.Duration
	}{
		"it is large":                              {1 << 20, 0, direct.Patience + time.Second + 8*time.Millisecond},
		"its link is busy":                         {0, 1, protocol.BusyFor},
		"it shares the network with a busy link":   {large, 2, protocol.BusyFor},
		"it is too small to wait for another link": {0, 2, direct.Patience},
	} {
		t.Run(name, func(t *testing.T) {
			s := linkedSingle(t, 3, 1, 2)
			callAll(s, toNodes(1, 1), carrying(c.bytes))
			if c.busy > 0 {
				s.busy(c.busy)
			}
			s.pass(c.want - 1)
			s.want("Ask=>1")
			s.pass(1)
			s.want("Ask=>1")
		})
	}
}

func TestARequestWaitsLongerForADialAndForAHelper(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	callEach(s, 1)
	s.pass(4*direct.Patience - 1)
	s.want("Ask=>1 Ask=>1")
	s.pass(2 * direct.Patience)
	s.want("Help>2")

	s.busy(2)
	s.pass(protocol.BusyFor + direct.Retry - 1)
	s.want("")
	s.pass(1)
	s.want("Ask=>1")
}

func TestAShortRequestFailsWithoutASecondRound(t *testing.T) {
	s := newSingle(t, 2)
	callAll(s, toNodes(1, 1), within(direct.Retry))
	s.failed(1, latest[protocol.Ask](s))
	s.want("Ask=>1 unreachable/no CallDone")
}

func TestAFailedDetourIsFollowedByTheUsualPaths(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	id := callAll(s)
	s.from(1, results(id, echo.OneHop, true, 1))
	s.pass(100 * time.Millisecond)
	s.from(1, protocol.Answer{ID: id, Node: nodeID(2)})
	s.from(1, protocol.Helpless{ID: id, Target: nodeID(2)})
	s.from(1, protocol.Helpless{ID: id, Target: nodeID(2)})
	s.want("Call>1 Call>2 replied/yes Help>1 Help>1 Ask=>2")
}

func TestATargetIsCanceledOnlyIfItMayStillWork(t *testing.T) {
	s := newSingle(t, 2)
	callEach(s, 1)
	s.pass(3 * direct.Patience)
	s.cancelLast()
	s.wantOnly("Cancel", "Cancel=>1")

	// After the deadline, the target stops by itself.
	callAll(s, toNodes(1, 1), within(time.Second))
	s.pass(2 * time.Second)
	s.wantOnly("Cancel", "")

	callEach(s, 1)
	s.failed(1, latest[protocol.Ask](s))
	s.cancelLast()
	s.wantOnly("Cancel", "")
}

func TestASecondCopyOfALargeRequestHasThePayloadOnlyForAHelper(t *testing.T) {
	s := linkedSingle(t, 3, 1)
	s.from(1, results(callAll(s, carrying(large)), echo.Forwarded, true, 1))
	ask := latest[protocol.Ask](s)
	s.expect("the target can pull the payload", len(ask.Call.Request.Payload) == 0)
	s.failed(2, ask)
	s.expect("the helper gets it", len(latest[protocol.Help](s).Ask.Call.Request.Payload) == large)
}

func TestAReplyAboveTheLimitIsFetchedAloneAndWithoutTheRequest(t *testing.T) {
	s := newSingle(t, 3, func(cfg *Config) { cfg.Caller.Requests.FetchBytes = large - 1 })
	s.linked(1, 2)
	id := callAll(s, carrying(10), within(time.Second))
	for i := 1; i <= 2; i++ {
		last := results(id, echo.OneHop, true, i)
		last.Results[0].Result.Size = large
		s.from(i, last)
	}
	s.expect("one is fetched", number[protocol.Ask](s) == 1 && latest[protocol.Ask](s).Call.Request.Payload == nil)
	s.pass(2 * time.Second)
	s.wantOnly("result_lost", "result_lost/yes result_lost/yes")
}

// withoutBudget returns an overloaded caller whose flood has missed more targets than it may dial.
func withoutBudget(t *testing.T, members int) (*single, protocol.CallID) {
	s := linkedSingle(t, members, 1)
	s.calls.SetLevel(strained)
	id := callAll(s, within(time.Minute))
	s.from(1, results(id, echo.Forwarded, true, 1))
	s.did()
	return s, id
}

func TestOnlyQuickResponsesToSecondCopiesRefillTheBudget(t *testing.T) {
	s, id := withoutBudget(t, 30)
	link := s.pooled(2)
	s.on(link, 2, protocol.Answer{ID: id, Node: nodeID(2)})
	s.on(link, 2, answer(id, 2))
	s.wantOnly("Ask", "Ask=>12 Ask=>13")
	s.failed(3, protocol.Ask{Call: protocol.Call{ID: id}})
	s.wantOnly("Ask", "Ask=>14 Ask=>15")

	s.from(1, answer(callEach(s, 1)[1], 1))
	s.pass(100 * time.Millisecond)
	s.on(s.pooled(4), 4, answer(id, 4))
	s.wantOnly("Ask", "Ask=>1")
}

func TestSecondCopiesShareTheDialsOfAnotherCall(t *testing.T) {
	s, _ := withoutBudget(t, 30)
	s.from(1, results(callAll(s, within(time.Second/2)), echo.Forwarded, true, 1))
	s.expect("the same targets are asked", number[protocol.Ask](s) == overload.BudgetSize)
}

func TestInAnOverloadEachFurtherPathNeedsTheBudget(t *testing.T) {
	s, _ := withoutBudget(t, 12)
	s.pass(8 * time.Second)
	first := number[protocol.Help](s)
	s.expect("only some requests go to a helper", first > 0 && first < overload.BudgetSize)
	s.pass(5 * time.Second)
	s.expect("others follow", number[protocol.Help](s) > first)
}

func TestARequestLosesTheTimeThatItWaitedForAConnectionOrAHelper(t *testing.T) {
	s := linkedSingle(t, 3, 1)
	ask := protocol.Ask{Call: s.call(1, 1)}
	s.pass(time.Second)
	delayed, _ := s.calls.Delayed(s.now, ask).(protocol.Ask)
	m := delayed.Call
	s.expect("a second has passed",
		m.Remaining == 9*time.Second && m.Elapsed == time.Second && m.Stamp > ask.Call.Stamp)

	s.from(1, protocol.Help{Target: s.info(2), Ask: ask})
	s.expect("the helper subtracts it too", latest[protocol.Ask](s).Call.Remaining <= 9*time.Second)
}

func TestAHelperKeepsItsRequestsApart(t *testing.T) {
	s := linkedSingle(t, 5, 1, 2, 4)
	first := protocol.Ask{Call: s.call(1, 1)}
	second := protocol.Ask{Call: s.call(1, 2)}
	for _, i := range []int{2, 3} {
		s.from(1, protocol.Help{Target: s.info(i), Ask: first})
		s.from(1, protocol.Help{Target: s.info(i), Ask: second})
	}
	s.did()

	s.from(2, answer(first.Call.ID, 2))
	s.failed(3, second)
	s.down(4, 4)
	s.want("Answer>1 Helpless>1")

	s.from(1, protocol.Help{Target: s.info(0), Ask: first})
	s.want("Answer>1 Dispatch")
}

func TestFailedConnectionAttemptsAreRememberedUpToALimit(t *testing.T) {
	s := newSingle(t, 2)
	for i := range 1025 {
		s.failed(1+i, protocol.Ask{Call: s.call(0, 1)})
	}
	callEach(s, 1)
	s.want("Ask=>1")
}

// The helper must open a connection, even though the caller has one.
func TestADetourNeedsTheBudget(t *testing.T) {
	s := linkedSingle(t, 15, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13)
	s.from(1, results(callAll(s), echo.Forwarded, true, 1))
	s.pass(200 * time.Millisecond)
	s.expect("ten of twelve silent links are bypassed", number[protocol.Help](s) == overload.BudgetSize)
}

func TestARequestAtAHelperOutlastsTheLinkToItsTarget(t *testing.T) {
	s := linkedSingle(t, 4, 1, 2, 3)
	callEach(s, 1)
	s.pass(4 * direct.Patience)
	s.did()
	s.down(1, 1)
	s.want("")
}

// sizeOnly returns a PART that announces a large reply of node i.
func sizeOnly(id protocol.CallID, i int) protocol.Echo {
	part := results(id, echo.Forwarded, false, i)
	part.Results[0].Result.Size = large
	return part
}

func TestATargetBehindALateRelayIsAwaitedAlthoughItsDirectRequestHasFailed(t *testing.T) {
	s := linkedSingle(t, 3, 1)
	id := relayedCall(s)
	s.pass(200 * time.Millisecond)
	s.from(1, answer(id, 1))
	s.pass(7 * time.Second)
	s.expect("only node 1 has a verdict", number[protocol.CallVerdict](s) == 1)
	s.did()

	s.from(1, sizeOnly(id, 2))
	s.want("Ask=>2")
}

func TestAMissedTargetFailsWithItsDirectRequestWhileOthersStillWork(t *testing.T) {
	s := linkedSingle(t, 3, 1)
	s.passWith(7*time.Second, callAll(s), 1)
	s.wantOnly("unreachable", "unreachable/maybe")
}

func TestOneNodeGetsAQuarterOfTheFetchesAndItsOtherRepliesFollow(t *testing.T) {
	s := newSingle(t, 3, func(cfg *Config) { cfg.Caller.Requests.Fetches = 8 })
	s.linked(1)
	for range 3 {
		s.from(1, sizeOnly(callAll(s), 2))
	}
	s.expect("two are fetched", number[protocol.Ask](s) == 2)
	s.on(s.pooled(2), 2, answer(latest[protocol.Ask](s).Call.ID, 2))
	s.expect("the third follows", number[protocol.Ask](s) == 3)
}
