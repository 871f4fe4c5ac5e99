package scenarios

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const keptRequests = "starling_repeat_kept_requests"

func withRepeat(*nodetest.Node) string { return ", repeat: true" }

// wantReplaced checks the reason for which a node has given up its requests, or has adopted those of another.
func (s *shop) wantReplaced(n *nodetest.Node, reason string) {
	s.t.Helper()
	if s.metric(n, "repeat_replaced_total", reason) == 0 {
		s.t.Errorf("%s does not count the reason %s", n.Name, reason)
	}
}

// outages begin a trouble of a cache, and return its end.
var outages = map[string]func(s *shop, n *nodetest.Node) (end func()){
	"partition": func(s *shop, n *nodetest.Node) func() {
		s.Partition(n)
		return s.Heal
	},
	"stop": func(_ *shop, n *nodetest.Node) func() {
		n.Stop()
		return n.Start
	},
	"crash": func(_ *shop, n *nodetest.Node) func() {
		n.Kill()
		return n.Start
	},
	"drain": func(s *shop, n *nodetest.Node) func() {
		s.must(n, "drain")
		return func() { s.must(n, "drain --undo") }
	},
	"closed port": func(s *shop, n *nodetest.Node) func() {
		s.hosts[n].Kill()
		return func() { s.open(n) }
	},
	"stall": func(s *shop, n *nodetest.Node) func() {
		s.behave(n, time.Hour, 0)
		return func() { s.behave(n, 0, 0) }
	},
}

func TestMissedPurgesAreRepeatedWithoutAFlush(t *testing.T) {
	quick.SkipHeavy(t)
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			inShop(t, withRepeat, func(t *testing.T, s *shop) {
				gateway := s.gateways[0]
				end := begin(s, s.caches[2])
				s.purge("secret")
				s.awaitFinding(gateway, 3*time.Second, "node-3 missed 1 call of purge", "will repeat them")
				s.awaitMetric(gateway, 0, keptRequests, 1)
				s.awaitMetric(gateway, 0, pendingRecoveries, 0)
				s.Sleep(12 * time.Second) // the state is saved meanwhile
				wantInNoFile(t, gateway, "secret")
				end()
				s.awaitMetric(gateway, 20*time.Second, keptRequests, 0)
				s.Sleep(spread)
				wantWords(t, "the log", gateway.Log(), `will be repeated" instance=node-3`, `were repeated" instance=node-3`)
				s.awaitMetric(gateway, 0, "starling_repeat_kept_bytes", 0)
				s.Sleep(hangIsDown)
				gateway.Kill() // it owes nothing any more
				s.Sleep(2 * time.Minute)
				s.wantRuns("PURGE /secret", "PURGE /secret", "PURGE /secret")
			})
		})
	}
}

func wantInNoFile(t *testing.T, n *nodetest.Node, text string) {
	t.Helper()
	all := n.Log()
	check(t, filepath.WalkDir(n.Dir(), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			content, _ := os.ReadFile(path) // a temporary file can be gone
			all += string(content)
		}
		return err
	}))
	if strings.Contains(all, text) {
		t.Errorf("%q is in the log or in a file of %s", text, n.Name)
	}
}

func TestAGatewayThatWasCutOffRepeatsItsPurges(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		s.Partition(s.gateways[0])
		s.purge(1)
		s.Sleep(2 * time.Minute)
		s.Heal()
		s.Sleep(2 * time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "PURGE /1")
	})
}

func TestAFlushTakesThePlaceOfTheRequestsOfALostCaller(t *testing.T) {
	quick.SkipHeavy(t)
	losses := map[string]func(s *shop, n *nodetest.Node){
		"stop":                  func(_ *shop, n *nodetest.Node) { n.Stop() },
		"crash":                 func(_ *shop, n *nodetest.Node) { n.Kill() },
		"restart after a crash": func(_ *shop, n *nodetest.Node) { n.Restart() },
		"lost machine": func(s *shop, n *nodetest.Node) {
			for _, other := range s.Except(n) {
				s.Cut(n, other)
			}
			n.Kill()
		},
	}
	for loss, lose := range losses {
		for _, outage := range []string{"partition", "crash", "stall"} {
			t.Run(loss+" in a "+outage, func(t *testing.T) {
				inShop(t, withRepeat, func(_ *testing.T, s *shop) {
					end := outages[outage](s, s.caches[2])
					s.purgeAndForget(1)
					s.Sleep(time.Second) // the call is still open, unless the cache is down
					lose(s, s.gateways[0])
					s.Sleep(10 * time.Second)
					end()
					s.Sleep(2 * time.Minute)
					s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
				})
			})
		}
	}
}

func TestOtherNodesAdoptAHoldIfTheInstanceDoesNot(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		s.caches[2].Stop()
		s.purge(1)
		s.Sleep(spread)
		s.gateways[0].Kill()
		s.awaitFinding(s.caches[0], 10*time.Second, "flush is pending in place of a repetition (the caller that kept")
		s.wantReplaced(s.caches[0], "caller_lost")
	})
}

func TestKeptRequestsAreAProblemAlsoSoonAfterARestart(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		s.purge(1)
		s.caches[2].Stop()
		s.caches[2].Start()
		s.Sleep(restartCounts)
		s.behave(s.caches[2], time.Hour, 0)
		s.purge(2)
		s.Sleep(spread)
		wantWords(t, "the log", s.gateways[0].Log(), `level=WARN msg="an instance missed a call; the request is kept`)
	})
}

func TestAHoldSurvivesTheStopOfAllOtherNodes(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		s.caches[2].Stop()
		s.purge(1)
		s.Sleep(spread)
		s.Partition(s.gateways[0])
		s.gateways[0].Kill()
		others := s.Except(s.caches[2], s.gateways[0])
		s.stopTogether(others...)
		for _, n := range others {
			check(t, os.Remove(filepath.Join(n.Dir(), "state", "entries")))
		}
		each(s.Except(s.gateways[0]), (*nodetest.Node).Start)
		s.Sleep(3 * time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
	})
}

// The cache sees the hold before the partition, and takes its holder for lost.
func TestAnEarlierFlushCoversNoLaterRequest(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		cache := s.caches[2]
		s.hosts[cache].Kill()
		s.purge(1)
		s.Sleep(spread)
		s.Partition(cache, s.gateways[1])
		s.open(cache)
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
		s.purge(2)
		s.Sleep(spread)
		s.gateways[0].Kill()
		s.Heal()
		s.Sleep(3 * time.Minute)
		s.wantRuns("PURGE /1, PURGE /2", "PURGE /1, PURGE /2", "BAN /, BAN /")
	})
}

func TestEachLimitOfKeptRequestsEndsInAFlush(t *testing.T) {
	quick.SkipHeavy(t)
	for reason, exceed := range map[string]func(s *shop){
		"too_large": func(s *shop) {
			for n := range recovery.KeptBytesMax >> 19 {
				s.send(s.gateways[0], fmt.Sprint("PURGE /all/purge/", n), "Host: localhost\n", strings.Repeat("x", 1<<19))
			}
		},
		"too_old": func(s *shop) { s.Sleep(recovery.KeptFor + time.Minute) },
		"undelivered": func(s *shop) {
			s.behave(s.caches[2], 0, http.StatusServiceUnavailable)
			s.must(s.caches[2], "drain --undo")
			s.Sleep(recovery.DeliverWithin + 2*spread)
		},
	} {
		t.Run(reason, func(t *testing.T) {
			inShop(t, withRepeat, func(t *testing.T, s *shop) {
				end := outages["drain"](s, s.caches[2])
				s.purge("first")
				exceed(s)
				s.Sleep(spread)
				s.wantReplaced(s.gateways[0], reason)
				s.awaitMetric(s.gateways[0], 0, "starling_repeat_kept_bytes", 0)
				wantWords(t, "the log", s.gateways[0].Log(), recovery.Reason(reason).Text())
				end()
				s.Sleep(time.Minute)
				if got := s.runsOf(s.caches[2]); !slices.Equal(got, []string{"BAN /"}) {
					t.Errorf("the cache has run %q", got)
				}
			})
		})
	}
}

func TestSlowCachesAreNeitherFlushedNorReported(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		each(s.caches, func(n *nodetest.Node) { s.behave(n, 2*time.Second, 0) })
		for n := range 20 {
			s.purgeAndForget(n)
			s.Sleep(time.Second)
		}
		s.gateways[0].Stop()
		s.Sleep(2 * time.Minute)
		if got := s.runsOf(s.caches[0]); len(got) != 20 || strings.Contains(s.gateways[0].Log(), "missed") {
			t.Errorf("the cache has run %q; the log:\n%s", got, s.gateways[0].Log())
		}
	})
}

func TestOnlyTheOwnRouteOfAnInstanceAllowsARepetition(t *testing.T) {
	quick.SkipHeavy(t)
	route := func(n *nodetest.Node) string {
		if n.Name == "node-2" {
			return ""
		}
		return withRepeat(n)
	}
	inShop(t, route, func(_ *testing.T, s *shop) {
		s.Partition(s.caches[1], s.caches[2])
		s.purge(1)
		s.Heal()
		s.Sleep(2 * time.Minute)
		s.wantRuns("PURGE /1", "BAN /", "PURGE /1")
	})
}

func TestAnInstanceThatReturnsWithoutTheKeyIsFlushed(t *testing.T) {
	quick.SkipHeavy(t)
	keys := ", repeat: true"
	inShop(t, func(*nodetest.Node) string { return keys }, func(_ *testing.T, s *shop) {
		s.caches[2].Stop()
		s.purge(1)
		keys = ""
		s.caches[2].Start()
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
		s.wantReplaced(s.gateways[0], "route_changed")
	})
}

func TestARollingCallIsNeverRepeated(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		s.caches[2].Kill()
		s.purge("1?starling-batch=1")
		s.caches[2].Start()
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /1", "PURGE /1", "BAN /")
	})
}

func TestARepetitionWaitsForAReload(t *testing.T) {
	quick.SkipHeavy(t)
	const all = "PURGE /1, POST /reload"
	for status, want := range map[int]string{0: "POST /reload, PURGE /1", 500: "BAN /, POST /reload, BAN /"} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			inShop(t, withRepeat, func(_ *testing.T, s *shop) {
				away := s.caches[2]
				away.Kill()
				s.purge(1)
				s.send(s.gateways[1], "POST /all/reload", "", "")
				s.behave(away, 0, status)
				away.Start()
				s.Sleep(20 * time.Second)
				s.behave(away, 0, 0)
				s.Sleep(2 * time.Minute)
				s.wantRuns(all, all, want)
			})
		})
	}
}

func TestAReloadThatTimesOutInAStallCausesNoFlush(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		end := outages["stall"](s, s.caches[2])
		s.send(s.gateways[1], "POST /all/reload", "", "")
		s.purge(1)
		s.Sleep(10 * time.Second)
		end()
		s.Sleep(2 * time.Minute)
		const all = "POST /reload, PURGE /1"
		s.wantRuns(all, all, all)
	})
}

func TestARepetitionHasTheWholeRequestOfAnApplication(t *testing.T) {
	const config = `forward:
  - {method: purge, url: "http://127.0.0.1:8080/", verbs: [PURGE], subpaths: true, pass_headers: [X-Tags],
     recover: flush, repeat: true}
  - {method: flush, url: "http://127.0.0.1:8080/"}`
	inCluster(t, nodetest.Options{Nodes: 2, Config: config}, func(t *testing.T, w world) {
		w.Node(1).ServeHTTP(8080, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		_, err := w.Node(1).Client().Multicall(t.Context(), "purge", client.Text("body"),
			client.Metadata("http.path", "/a?b"), client.Metadata("http.header.x-tags", "c"))
		check(t, err)
		got := make(chan string, 10)
		w.Node(2).ServeHTTP(8080, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			got <- fmt.Sprint(r.Method, " ", r.URL, " ", r.Header.Get("X-Tags"), " ", string(body))
		}))
		w.Sleep(time.Minute)
		if len(got) != 1 || <-got != "PURGE /a?b c body" {
			t.Error("the application has not got exactly the request")
		}
	})
}

func TestACallerSharesAMissWithinASecondAlsoAfterAnOverload(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		gateway := s.gateways[0]
		each(s.Except(gateway), (*nodetest.Node).Pause)
		s.Sleep(2 * time.Second)
		each(s.Except(gateway), (*nodetest.Node).Resume)
		s.gateways[1].Stop() // the member list changes while the gateway is strained
		for page, n := range s.caches[1:] {
			s.hosts[n].Kill()
			before := gateway.Metrics()["starling_recovery_writes_total"]
			s.purge(page)
			s.Sleep(spread / 2)
			if gateway.Metrics()["starling_recovery_writes_total"] == before {
				t.Errorf("the miss of %s is not written", n.Name)
			}
		}
	})
}

func TestAMissedCallToANodeIDIsRepeatedToo(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(_ *testing.T, s *shop) {
		gateway := s.gateways[0]
		s.Partition(s.Node(3))
		s.run(gateway, "multicall purge --node "+s.Node(3).ID())
		s.awaitMetric(gateway, 3*time.Second, keptRequests, 1)
		s.awaitMetric(gateway, 0, pendingRecoveries, 0)
	})
}
