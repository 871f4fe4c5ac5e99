package multicall

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// relaying returns a node that has received a call of node 3 from node 1, and has forwarded it to node 2.
func relaying(t *testing.T, round uint8, level overload.Level) (*single, protocol.CallID) {
	s := linkedSingle(t, 4, 1, 2)
	s.calls.SetLevel(level)
	m := s.call(3, 1, inRound(round))
	s.from(1, m)
	s.did()
	return s, m.ID
}

// wantReportAfter checks when the next report is sent, and returns it.
func (s *single) wantReportAfter(d time.Duration) protocol.Echo {
	s.t.Helper()
	s.did()
	s.pass(d - 1)
	s.want("")
	s.pass(1)
	return latest[protocol.Echo](s)
}

func TestAResultWaitsForOthersAsLongAsItsCallHasRun(t *testing.T) {
	for ran, want := range map[time.Duration]time.Duration{0: echo.Flush, 5 * echo.Flush: 5 * echo.Flush} {
		s, id := relaying(t, echo.Forwarded, overload.Level{})
		s.pass(ran)
		s.result(id, reply("x"))
		s.wantReportAfter(want)
	}
	s, id := relaying(t, echo.Forwarded, overload.Level{})
	s.passWith(400*time.Millisecond, id, 2)
	s.result(id, reply("x"))
	s.wantReportAfter(echo.AliveMin)
}

func TestTheFirstReportWaitsLongerOnATreeAndInAnOverload(t *testing.T) {
	s, id := relaying(t, echo.Tree, overload.Level{Score: 2})
	s.result(id, reply("x"))
	s.wantReportAfter(echo.AliveMin)
	s.from(2, protocol.Echo{ID: id, Round: echo.Tree, Spread: true})
	s.wantReportAfter(echo.Flush)

	s, id = relaying(t, echo.Forwarded, strained)
	s.result(id, reply("x"))
	s.wantReportAfter(overload.StrainFactor * echo.AliveMin)
}

// In an outage, there are hundreds of such reports.
func TestOnlyTheFirstReportOfTroubleIsUrgent(t *testing.T) {
	s, id := relaying(t, echo.Forwarded, overload.Level{})
	s.from(2, protocol.Echo{ID: id, Round: echo.Forwarded, PeerReports: []protocol.PeerReport{reset(2, 7)}})
	s.wantReportAfter(echo.Flush)
	s.down(2, 2)
	s.expect("it reports its own link", len(s.wantReportAfter(echo.AliveMin).PeerReports) == 1)

	s.down(1, 1)
	s.expect("as an orphan it repeats both", len(latest[protocol.OrphanResults](s).Echo.PeerReports) == 2)
}

func (s *single) hasReportedAPeer() bool {
	return slices.ContainsFunc(outputs[protocol.Echo](s), func(m protocol.Echo) bool { return len(m.PeerReports) > 0 })
}

func TestWhenAChildCountsAsSilent(t *testing.T) {
	idle := func(s *single, id protocol.CallID) {
		for range 6 {
			s.from(2, protocol.Echo{ID: id, Round: echo.Forwarded})
		}
	}
	for situation, c := range map[string]struct {
		happen       func(*single, protocol.CallID)
		milliseconds time.Duration
	}{
		"it has just accepted": {func(s *single, id protocol.CallID) { s.from(2, took(id, echo.Forwarded)) }, 108},
		"it had no news":       {idle, 283},
		"it has news again": {func(s *single, id protocol.CallID) {
			idle(s, id)
			s.from(2, results(id, echo.Forwarded, false, 2))
		}, 108},
		"its link is busy": {func(s *single, _ protocol.CallID) { s.busy(2) }, 208},
		"it is far away":   {func(s *single, _ protocol.CallID) { s.calls.Timing(s.now, 2, time.Second/10, 0) }, 450},
	} {
		s, id := relaying(t, echo.Forwarded, overload.Level{})
		s.pass(50 * time.Millisecond)
		c.happen(s, id)
		s.pass(c.milliseconds*time.Millisecond - 1)
		s.expect(situation+": it is not silent yet", !s.hasReportedAPeer())
		s.pass(echo.Flush + 1)
		s.expect(situation+": it is silent", s.hasReportedAPeer())

		s.from(2, protocol.Echo{ID: id, Round: echo.Forwarded})
		s.expect("a receipt takes the report back", len(s.wantReportAfter(echo.AliveMin).Receipts) == 1)
	}
}

func TestABusyLinkIsNotSilentInOneHop(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	callAll(s)
	s.busy(1)
	s.pass(protocol.BusyFor - 1)
	s.want("Call>1")
}

func TestOneLatePongTakesAtMostAnEighthOfTheTime(t *testing.T) {
	s := linkedSingle(t, 2, 1)
	s.calls.Timing(s.now, 1, time.Second, 0)
	callAll(s, within(800*time.Millisecond))
	s.expect("the rest remains", latest[protocol.Call](s).Remaining == 700*time.Millisecond-2*echo.Flush)
}

func TestALongReportIsDividedAndOnlyItsLastMessageIsFinal(t *testing.T) {
	wordy := protocol.NodeResult{Result: protocol.Result{Reason: strings.Repeat("x", protocol.MaxFrame/4)}}
	for _, last := range []protocol.Echo{
		{Results: make([]protocol.NodeResult, protocol.MaxResults)},
		{Receipts: make([]protocol.Receipt, protocol.MaxResults+1)},
		{Results: []protocol.NodeResult{wordy, wordy}},
	} {
		s, id := relaying(t, echo.Forwarded, overload.Level{})
		s.result(id, reply("x"))
		last.ID = id
		last.Round = echo.Forwarded
		last.Final = true
		s.from(2, last)
		s.want("Part>1 Echo>1")
	}
}

func TestAnOrphanReportsAtOnceAndStopsIfItsCallerHasLeftOrIsUnknown(t *testing.T) {
	for _, members := range []int{4, 3} {
		s, id := relaying(t, echo.Forwarded, overload.Level{})
		s.result(id, reply("x"))
		s.down(1, 1)
		s.down(s.pooled(7), 7)
		report := latest[protocol.OrphanResults](s)
		s.expect("it reports its result", len(report.Echo.Results) == 1)

		s.ends(3, protocol.StatusLeft)
		s.roster.Members = s.roster.Members[:members]
		s.failed(3, report)
		s.want("OrphanResults=>3 Cancel>2")
	}
}

func TestAVeryLargeReplyIsFetchedEvenInOneHop(t *testing.T) {
	s, id := relaying(t, echo.OneHop, overload.Level{})
	s.result(id, reply(strings.Repeat("x", echo.InlineOneHop+1)))
	s.expect("only its size is sent", latest[protocol.Echo](s).Results[0].Result.Payload == nil)
}

func TestACallInOneHopAvoidsADrainingLink(t *testing.T) {
	s := linkedSingle(t, 3, 1, 2)
	s.calls.NeighborDraining(2)
	callAll(s)
	s.want("Call>1")
}

func TestTheAgeOfAMessageUsesTheBestComparisonOfTheClocks(t *testing.T) {
	s := newSingle(t, 2)
	clock := func() time.Duration { return s.calls.links.Clock(s.now) }
	age := func() time.Duration { return s.calls.links.Age(s.now, 1, clock()) }
	s.calls.LinkUp(s.now, 1)
	s.pass(time.Second)
	s.expect("without one, it is as old as its link", age() == time.Second)

	for _, rtt := range []time.Duration{80, 20, 60} {
		s.calls.Timing(s.now, 1, rtt*time.Millisecond, 0)
	}
	s.expect("the fastest round trip counts", age() == 10*time.Millisecond)
	s.pass(time.Minute)
	s.calls.Timing(s.now, 1, 60*time.Millisecond, 0)
	s.expect("clock drift makes a newer one better", age() == 30*time.Millisecond)

	for _, useless := range []protocol.Ping{{}, {YourClock: 2 * clock()}, {Sent: clock(), YourClock: 1}} {
		s.calls.Pinged(s.now, 1, useless)
		s.expect("a ping without a better comparison changes nothing", age() == 30*time.Millisecond)
	}
	s.calls.Pinged(s.now, 1, protocol.Ping{Sent: clock(), YourClock: clock()})
	s.expect("a better one counts", age() == 0)
}

func TestAReceiptAloneIsNotUrgent(t *testing.T) {
	s, _ := relaying(t, echo.Forwarded, overload.Level{})
	s.wantReportAfter(echo.AliveMin)
}

func TestADistantTargetLosesTwoRoundTripsHoweverShortTheCallIs(t *testing.T) {
	s := newSingle(t, 2)
	s.calls.LinkUp(s.now, 1)
	s.calls.NeighborUp(1, nodeID(1))
	s.calls.Timing(s.now, 1, 100*time.Millisecond, 0)
	callAll(s, within(500*time.Millisecond))
	s.expect("the rest remains", latest[protocol.Call](s).Remaining == 300*time.Millisecond-2*echo.Flush)

	s.pass(200 * time.Millisecond)
	s.expect("in one hop, it is silent after one round trip", latest[protocol.Call](s).Round == echo.Forwarded)
}
