package scenarios

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests send requests to a gateway that has just started, or while other nodes are away.

func TestAGatewayThatStartsWaitsForTheRoutes(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		s.stopTogether(s.Nodes()...)
		each(s.gateways, (*nodetest.Node).Start)
		s.purgeAndForget(1)
		s.Sleep(time.Second)
		each(s.caches, (*nodetest.Node).Start)
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "PURGE /1")
	})
}

func TestARequestThatFindsNoRouteInTimeIsRecovered(t *testing.T) {
	quick.SkipHeavy(t)
	for name, between := range map[string]func(s *shop){
		"soon":          func(*shop) {},
		"after minutes": func(s *shop) { s.Sleep(5 * time.Minute) },
		"by the next gateway": func(s *shop) {
			s.gateways[0].Stop()
			s.gateways[0].Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inShop(t, noKeys, func(t *testing.T, s *shop) {
				s.stopTogether(s.Nodes()...)
				each(s.gateways, (*nodetest.Node).Start)
				began := time.Now()
				if status, text := s.purge(1); status != http.StatusServiceUnavailable || time.Since(began) > 5*time.Second {
					t.Errorf("status %d after %v: %s", status, time.Since(began), text)
				}
				// A rolling call must not reach all instances at once through their recoveries.
				s.send(s.gateways[0], "POST /all/reload?starling-batch=1", "", "")
				between(s)
				each(s.caches, (*nodetest.Node).Start)
				s.Sleep(2 * time.Minute)
				s.wantRuns("BAN /", "BAN /", "BAN /")
			})
		})
	}
}

func TestARequestThatFindsNoRouteFlushesOnlyWhatItWouldHavePurged(t *testing.T) {
	quick.SkipHeavy(t)
	const flush = "BAN /"
	const reload = "POST /reload"
	const both = reload + ", " + flush
	for requests, want := range map[string][]string{
		"POST /all/reload":                     {reload, reload, reload},
		"PURGE /all/products":                  {flush, flush, flush},
		"POST /all/reload, PURGE /page":        {both, both, both},
		"PURGE /page, POST /all/reload":        {both, both, both},
		"PURGE /all/new, POST /all/reload":     {both, both, both},
		"PURGE /page":                          {flush, flush, flush},
		"GET /all/purge/page":                  {flush, flush, flush},
		"PURGE /page?starling-tag=name=node-2": {"", flush, ""},
		"PURGE /page?starling-workload=a/b/c":  {"", "", ""},
		"GET /":                                {"", "", ""},
		"OPTIONS /":                            {"", "", ""},
	} {
		t.Run(requests, func(t *testing.T) {
			inShop(t, noKeys, func(t *testing.T, s *shop) {
				s.stopTogether(s.Nodes()...)
				*s.gateway = strings.Replace(hasGateway, "}", ", default_method: purge}", 1)
				each(s.gateways, (*nodetest.Node).Start)
				for request := range strings.SplitSeq(requests, ", ") {
					if status, text := s.send(s.gateways[0], request, "Host: localhost\n", ""); status == http.StatusOK {
						t.Errorf("status %d: %s", status, text)
					}
				}
				each(s.caches, (*nodetest.Node).Start)
				s.Sleep(time.Minute)
				s.wantRuns(want...)
			})
		})
	}
}

func TestAPurgeGoesToTheKnownMembersWhileADeadMachineDelaysTheJoin(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		dead := s.caches[2]
		s.stopTogether(s.Nodes()...)
		s.Partition(dead)
		each(s.Except(dead), (*nodetest.Node).Start)
		if status, text := s.purge(1); status == http.StatusOK || !strings.Contains(text, `"incomplete":"this node has not`) {
			t.Errorf("status %d: %s", status, text)
		}
		s.wantRuns("PURGE /1", "PURGE /1", "")
		s.Heal()
		dead.Start()
		s.Sleep(2 * time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
	})
}

func TestAMisspeltMethodFailsAtOnceAtAGatewayThatKnowsItsCluster(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		wantForbidden := func() {
			began := time.Now()
			status, text := s.send(s.gateways[0], "PURGE /all/prge", "", "")
			if status != http.StatusForbidden || time.Since(began) > 10*nodetest.Latency {
				t.Errorf("status %d after %v: %s", status, time.Since(began), text)
			}
		}
		s.gateways[0].Restart()
		s.Sleep(restartCounts)
		wantForbidden()
		s.caches[2].Kill()
		s.Sleep(time.Minute)
		wantForbidden()
	})
}

func TestAGatewayWithoutRoutesFailsNoPurgeWhileItIsAway(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range map[string]func(*nodetest.Node){"stop": (*nodetest.Node).Stop, "crash": (*nodetest.Node).Kill} {
		for _, hasServed := range []bool{false, true} {
			inShop(t, noKeys, func(t *testing.T, s *shop) {
				want := http.StatusOK
				if hasServed { // its application can be running without it
					app := s.gateways[1].Connect(client.Options{})
					app.Serve("purge", nodetest.Echo)
					s.Sleep(spread)
					app.Kill()
					s.Sleep(spread)
					want = http.StatusBadGateway
				}
				end(s.gateways[1])
				s.Sleep(hangIsDown)
				if status, text := s.purge(1); status != want {
					t.Errorf("%s, has served: %t: status %d: %s", name, hasServed, status, text)
				}
			})
		}
	}
}

func TestAPushDoesNotWaitForTheWaitOfTheOneBeforeIt(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		push := func() {
			s.send(s.gateways[0], "POST /all/reload?starling-batch=1&starling-async=true&starling-timeout=30s", "", "")
		}
		const once = "POST /reload"
		const twice = "POST /reload, POST /reload"
		s.hosts[s.caches[2]].Kill()
		s.caches[2].Stop()
		push()
		push()
		s.Sleep(2 * time.Second) // the sidecar may still be restarting
		s.wantRuns(once, once, "")
		s.Sleep(3 * time.Second)
		s.wantRuns(twice, twice, "")
		s.Sleep(time.Minute)
		s.open(s.caches[2])
		s.caches[2].Start()
		s.Sleep(time.Minute)
		s.wantRuns(twice, twice, once)
	})
}

func TestAnInstanceThatTheListHasDroppedIsNeitherAwaitedNorPending(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		removed := s.caches[2]
		for _, n := range s.Nodes() {
			listInFile(n, slices.Delete(slices.Clone(shopList), 2, 3)...)
		}
		s.must(s.gateways[1], "drain") // so that the nodes read their lists well before the stop
		s.Sleep(3 * time.Second)
		removed.Stop() // before its cache, so it announces its return
		s.Sleep(spread)
		began := time.Now()
		if status, text := s.purge(1); status != http.StatusOK || time.Since(began) > spread {
			t.Errorf("status %d after %v: %s", status, time.Since(began), text)
		}
		s.Sleep(hangIsDown)
		s.awaitMetric(s.gateways[0], 0, pendingRecoveries, 0)
		removed.Start()
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
	})
}

func TestAGatewayThatCrashesWhileItIsCutOffHasSavedItsMarks(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		gateway := s.gateways[0]
		s.Partition(gateway)
		s.purge(1)
		s.Sleep(spread)
		gateway.Kill()
		s.Heal()
		gateway.Start()
		s.Sleep(2 * time.Minute)
		s.wantRuns("BAN /", "BAN /", "BAN /")
	})
}

func TestTheLogOfAStopSaysWhenSavedRecoveriesCanBeLost(t *testing.T) {
	withCaches(t, func(t *testing.T, c *caches) {
		c.Partition(c.Node(1))
		c.purge()
		c.Node(1).Stop()
		wantWords(t, "the log", c.Node(1).Log(), "are lost with the directory of their file")
	})
}
