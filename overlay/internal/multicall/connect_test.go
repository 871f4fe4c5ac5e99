package multicall

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/caller"
	"github.com/starlingmesh/starling/overlay/internal/multicall/direct"
	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// nearlyConnected returns a caller with a link to node 1, a pooled one to node 2, and none to node 3.
func nearlyConnected(t *testing.T) *single {
	s := linkedSingle(t, 4, 1)
	s.calls.PoolUp(s.pooled(2), nodeID(2))
	return s
}

// usesOneHop starts and cancels a call, and reports whether it was sent without relays.
func (s *single) usesOneHop(change ...func(*protocol.StartCall)) bool {
	callAll(s, change...)
	s.cancelLast()
	return latest[protocol.Call](s).Round == echo.OneHop
}

// A firewall drops the connections to node 3. Each call in one hop would wait for another dial to fail.
func TestCallsUseRelaysWhileATargetIsBehindAFirewall(t *testing.T) {
	s := nearlyConnected(t)
	s.expect("the first call dials it", s.usesOneHop())
	s.pass(direct.Patience / 2)
	s.expect("the dial may still succeed", s.usesOneHop())
	s.pass(direct.Patience / 2)
	s.expect("later calls use relays", !s.usesOneHop())

	s.calls.SetLevel(overload.Level{Score: 1})
	s.expect("a late node gives the dial more time", s.usesOneHop())
	s.pass(time.Minute)
	s.calls.SetLevel(strained)
	s.expect("a slow dial proves nothing in an overload", s.usesOneHop())
}

func TestAFirewallIsForgottenAfterAConnectionOrAReturn(t *testing.T) {
	for _, happen := range []func(*single){
		func(s *single) {
			s.linked(3)
			s.usesOneHop()
			s.down(3, 3)
		},
		func(s *single) {
			s.ends(3, protocol.StatusDown)
			s.roster.Members[3].Status = protocol.StatusAlive
		},
	} {
		s := nearlyConnected(t)
		s.usesOneHop(within(time.Second / 2))
		s.pass(time.Second)
		s.expect("the dial after the first call has shown the firewall", !s.usesOneHop())
		happen(s)
		s.expect("it dials again", s.usesOneHop())
	}
}

func TestACallInOneHopIsFloodedEarlyIfADirectRequestHasFailedForGood(t *testing.T) {
	s := nearlyConnected(t)
	id := callAll(s)
	s.from(1, results(id, echo.OneHop, true, 1))
	s.on(1002, 2, results(id, echo.OneHop, true, 2))
	for range 2 {
		s.failed(3, latest[protocol.Ask](s))
		s.from(1, protocol.Helpless{ID: id, Target: nodeID(3)})
		s.pass(direct.Retry)
	}
	s.expect("the flood may still reach it", number[protocol.Call](s) == 3 && number[protocol.CallDone](s) == 0)

	s.from(1, results(id, echo.Forwarded, true, 1))
	s.wantOnly("unreachable", "unreachable/maybe")
}

func TestLargeCallsAndCallsToVeryManyNodesUseRelaysAndOpenNoConnections(t *testing.T) {
	s := nearlyConnected(t)
	s.expect("a large call uses relays", !s.usesOneHop(carrying(echo.InlineOneHop+1)))
	s.pass(time.Second)
	s.wantOnly("KeepOpen", "")

	s = newSingle(t, caller.OneHopMax+3, func(cfg *Config) { cfg.Caller.DirectMax = 1000 })
	s.linked(1)
	for i := 3; i < len(s.roster.Members); i++ {
		s.calls.PoolUp(s.pooled(i), nodeID(i))
	}
	for range 5 {
		s.expect("a call to very many nodes uses relays", !s.usesOneHop())
	}
	s.wantOnly("KeepOpen", "")
}

func TestOnlyTheFourthCallWithinTenSecondsConnectsToManyTargets(t *testing.T) {
	for pause, connects := range map[time.Duration]bool{time.Second: true, 4 * time.Second: false} {
		s := linkedSingle(t, 70, 1)
		for range 4 {
			s.pass(pause)
			s.usesOneHop()
		}
		s.expect("only a frequent caller connects", (number[protocol.KeepOpen](s) > 0) == connects)
	}
}

func TestDirectMaxCountsOnlyOtherNodes(t *testing.T) {
	s := newSingle(t, 3, func(cfg *Config) { cfg.Caller.DirectMax = 2 })
	s.linked(1)
	s.usesOneHop(includingSelf)
	s.pass(time.Second)
	s.expect("it connects to node 2", len(latest[protocol.KeepOpen](s).Peers) == 1)
}

func TestALostLinkIsReplacedOnlyIfAnotherCallIsLikelyToUseIt(t *testing.T) {
	for situation, happen := range map[string]func(*single){
		"":                      func(*single) {},
		"the call was long ago": func(s *single) { s.pass(5 * time.Minute) },
		"this node leaves":      func(s *single) { s.calls.Leave() },
		"the target is down":    func(s *single) { s.ends(2, protocol.StatusDown) },
	} {
		s := linkedSingle(t, 3, 1, 2)
		s.usesOneHop()
		happen(s)
		s.down(2, 2)
		s.pass(time.Second)
		s.expect("it connects unless "+situation, (number[protocol.KeepOpen](s) > 0) == (situation == ""))
	}
}

func TestAnOverloadedCallerDialsAnotherTargetAfterEachCall(t *testing.T) {
	s := linkedSingle(t, 4, 1)
	s.calls.SetLevel(strained)
	for _, want := range []string{"n2", "n3", "n3"} {
		s.usesOneHop()
		s.pass(time.Second)
		s.expect("the last dial is to "+want, latest[protocol.KeepOpen](s).Peers[0].Name == want)
	}
}
