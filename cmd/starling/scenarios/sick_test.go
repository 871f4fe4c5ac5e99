package scenarios

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/extras/gateway"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

// wantWait checks whether a purge waits for an instance, and returns the response.
func (s *shop) wantWait(page string, waits bool) string {
	s.t.Helper()
	began := time.Now()
	_, text := s.purge(page)
	if took := time.Since(began); (took > spread/2) != waits {
		s.t.Errorf("the purge of %s took %v: %s", page, took, text)
	}
	return text
}

// wantPurges checks the number of different purges that each cache has run, and that none was flushed.
func (s *shop) wantPurges(want int) {
	s.t.Helper()
	for _, n := range s.caches {
		got := slices.Compact(slices.Sorted(slices.Values(s.runsOf(n))))
		if len(got) != want || slices.Contains(got, "BAN /") {
			s.t.Errorf("%s has run %d different requests, want %d: %.80s", n.Name, len(got), want, strings.Join(got, ","))
		}
	}
}

func TestCallsDoNotWaitAgainForACacheThatHangs(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		end := outages["stall"](s, s.caches[2])
		// Neither a short timeout counts, nor the same request twice.
		for _, page := range []string{"1?starling-timeout=1s", "2?starling-timeout=1s", "3", "3", "4"} {
			s.wantWait(page, true)
		}
		wantWords(t, "the response", s.wantWait("5", false), "not_attempted", "repetition")
		s.wantWait("5?starling-node=node-3&starling-timeout=1s", true)
		s.wantWait("5?starling-batch=3&starling-timeout=1s", true)
		end()
		s.Sleep(hangIsDown)
		if status, text := s.purge(6); status != http.StatusOK {
			t.Errorf("after the hang, a purge gets %d: %s", status, text)
		}
		s.Sleep(time.Minute)
		s.wantPurges(6)
	})
}

func TestAnUnavailableCacheHasMissedOnlyAPurgeThatWorksElsewhere(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		purge := func(page string, status int, sick ...*nodetest.Node) (isFollowedUp bool) {
			each(sick, func(n *nodetest.Node) { s.behave(n, 0, status) })
			defer each(sick, func(n *nodetest.Node) { s.behave(n, 0, 0) })
			_, text := s.purge(page)
			return strings.Contains(text, "repetition")
		}
		if purge("bad", 503, s.caches...) || purge("final", 500, s.caches[2]) || !purge("1", 503, s.caches[2]) {
			t.Error("only the last purge must have a follow-up")
		}
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /final, PURGE /1", "PURGE /final, PURGE /1", "PURGE /1")
	})
}

// withFewCalls restarts the first gateway, so that it runs six calls at a time.
func (s *shop) withFewCalls() {
	*s.gateway += "\napi: {calls_max: 8}"
	s.gateways[0].Stop()
	s.gateways[0].Start()
	s.Sleep(hangIsDown)
}

func TestAFullQueueLosesNoPurge(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		end := outages["stall"](s, s.caches[2])
		for n := range gateway.RequestsMax {
			s.purgeAndForget(fmt.Sprint(n%10, "?starling-timeout=10s"))
		}
		s.Sleep(spread)
		written := s.gateways[0].Metrics()["starling_recovery_writes_total"]
		s.wantWait("late", true)
		if s.gateways[0].Metrics()["starling_recovery_writes_total"] == written {
			t.Error("a repetition was promised before the other nodes knew of it")
		}
		for page, isKept := range map[string]bool{"late": true, "r?starling-batch=1": false, "x?starling-no=1": false} {
			status, text := s.purge(page)
			if status != http.StatusTooManyRequests || strings.Contains(text, `"follow_up":"repetition"`) != isKept {
				t.Errorf("the purge of %s gets %d: %s", page, status, text)
			}
		}
		s.Sleep(spread)
		each(s.caches[:2], func(n *nodetest.Node) { s.behave(n, 0, http.StatusNotFound) })
		s.purge("late") // its errors are final
		end()
		s.Sleep(time.Minute)
		s.wantPurges(11)
	})
}

func TestAGatewayThatStopsFinishesItsQueueOrHasTheCachesFlushed(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		const purges = 30
		stopInBurst := func(delay time.Duration) {
			s.behave(s.caches[2], delay, 0)
			for n := range purges {
				s.purgeAndForget(fmt.Sprint(n, "?starling-timeout=1m"))
			}
			s.Sleep(spread / 10)
			s.gateways[0].Stop()
			s.Sleep(20 * time.Second)
		}
		s.withFewCalls()
		stopInBurst(spread / 2)
		s.wantPurges(purges)
		s.gateways[0].Start()
		s.Sleep(hangIsDown)
		stopInBurst(time.Hour)
		if got := s.runsOf(s.caches[0]); got[len(got)-1] != "BAN /" {
			t.Errorf("a healthy cache has run %q", got[purges:])
		}
	})
}

func TestAPurgeIsRepeatedIfALateReloadEndsWhileItIsOpen(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		end := outages["closed port"](s, s.caches[0])
		s.send(s.gateways[0], "POST /all/reload", "", "")
		end()
		s.behave(s.caches[2], 4*time.Second, 0)
		s.purge(1)
		s.Sleep(hangIsDown)
		const inOrder = "POST /reload, PURGE /1"
		s.wantRuns("PURGE /1, "+inOrder, inOrder, inOrder)
	})
}

func TestCachesShareARepetitionAndDoNotWaitForASlowOne(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		const purges = 20
		each(s.caches, func(n *nodetest.Node) { s.hosts[n].Kill() })
		for n := range purges {
			s.purge(n)
		}
		s.Sleep(spread / 2)
		before := s.metric(s.gateways[0], "rpc_started_total", "multicall")
		s.behave(s.caches[2], time.Hour, 0)
		each(s.caches, s.open)
		s.Sleep(3 * spread)
		calls := s.metric(s.gateways[0], "rpc_started_total", "multicall") - before
		if got := len(s.runsOf(s.caches[0])); got != purges || calls >= 2*purges {
			t.Errorf("a healthy cache has run %d of %d purges, with %v calls", got, purges, calls)
		}
	})
}
