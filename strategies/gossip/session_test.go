package gossip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/base/restart"
)

// detection is more than the time in which a killed node counts as failed.
const detection = 30 * time.Second

func ofAnotherCluster(g *Gossip) { g.tags[tagCluster] = "other" }

func withSnapshot(file string) func(*Gossip) { return func(g *Gossip) { g.cfg.SnapshotFile = file } }

// withSlowNames lets each lookup hang, and passes on the time for which it could.
func withSlowNames(limits chan time.Duration) func(*Gossip) {
	return func(g *Gossip) {
		g.lookUp = func(ctx context.Context, _ string) ([]netip.AddrPort, error) {
			began := time.Now()
			<-ctx.Done()
			if took := time.Since(began); took > joinGap { // omits the lookups of retryUnanswered
				limits <- took
			}
			return nil, ctx.Err()
		}
	}
}

func TestAFailedJoinIsRetriedSoonAndAtLeastAtRejoinEvery(t *testing.T) {
	for every, want := range map[time.Duration][2]int{time.Hour: {4, 6}, time.Second: {16, 28}} {
		inNetwork(t, func(t *testing.T, n *network) {
			m := n.start(2, joining(1), func(g *Gossip) { g.cfg.RejoinEvery = every })

			pass(20 * time.Second)

			const early = int(20 * time.Second / retryEvery) // those of retryUnanswered
			tries, counted := len(m.take(&m.dials))-early, m.Counters()[countFailedJoins]
			if tries < want[0] || tries > want[1] || counted != uint64(tries) {
				t.Errorf("rejoin_every: %v: %d attempts, %d counted, want %v", every, tries, counted, want)
			}
			m.wantReports("without a response", "unavailable")
		})
	}
}

func TestAMissingSeedIsContactedAtRejoinEvery(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		n.create(1)
		m := n.start(2, joining(1, 3), func(g *Gossip) { g.cfg.RejoinEvery = 10 * time.Second })
		pass(startPhase)
		m.take(&m.dials)

		pass(time.Minute)

		if tries := len(m.take(&m.dials)); tries < 4 || tries > 8 {
			t.Errorf("%d attempts in a minute, want about 6", tries)
		}
	})
}

func TestRefreshContactsTheMissingSeedsAtMostOnceASecond(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		n.create(1)
		m := n.start(2, joining(1, 2, 3))
		pass(time.Minute)
		m.take(&m.dials)
		m.wantReports("at the start", "[1 2]")

		m.Refresh()
		pass(time.Millisecond)
		m.wantDials("after a refresh", "3")
		m.Refresh()
		pass(joinGap / 2)
		m.wantDials("right after another", "")
		pass(joinGap)
		m.wantDials("a second later", "3")

		m.wantReports("a silent seed is no failure for a node with peers", "[1 2]")
		if got := m.Counters(); got[countJoins] != 1 || got[countFailedJoins] != 0 || m.timesLogged("joined") != 1 {
			t.Errorf("want one join in the log and in the counters %v", got)
		}
	})
}

func TestOnlyTheFirstLookupIsShortAndASilentStartIsAFailure(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		limits := make(chan time.Duration, 10)
		m := n.start(2, joining(0), withSlowNames(limits))

		pass(checkEvery)
		m.wantReports("while the lookup hangs", "timeout")
		if first, later := <-limits, <-limits; first != lookupTimeout || later != laterLookupTimeout {
			t.Errorf("the lookups could take %v and %v", first, later)
		}
	})
}

func TestASilentStartIsNoFailureForACommandASeedOrANodeThatWasFound(t *testing.T) {
	inNetwork(t, func(_ *testing.T, n *network) {
		limits := make(chan time.Duration, 10)
		command := n.start(2, joining(0), withSlowNames(limits), asCommand)
		seed := n.start(5, joining(0), withSlowNames(limits), func(g *Gossip) { g.seeds[0] = []netip.AddrPort{at(5)} })
		found := n.start(3, joining(0), withSlowNames(limits))
		found.meet(n.create(4))

		pass(time.Second)
		found.wantReports("before the first attempt has ended", "")
		pass(checkEvery)

		command.wantReports("the command", "")
		seed.wantReports("the seed", "[5]")
		found.wantReports("the node", "[3 4]")
	})
}

func TestAnAttemptEndsAtTheFirstResponseOrAfterSixteenNodes(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		var snapshot []netip.AddrPort
		for number := 10; number < 40; number++ {
			snapshot = append(snapshot, at(number))
		}
		m := n.create(1, joining(2))
		tried := map[string]bool{}
		for range 10 {
			err := m.join(t.Context(), snapshot, time.Second)
			dials := m.take(&m.dials)
			if len(dials) != triesMax || dials[0] != "2" || !strings.Contains(fmt.Sprint(err), "(tried 16)") {
				t.Fatalf("it has tried %v (%v), want the seed and 15 others", dials, err)
			}
			tried[dials[1]] = true
		}
		if len(tried) == 1 {
			t.Error("each attempt tries the snapshot in the same order")
		}

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_ = m.join(ended, snapshot, time.Second)
		m.wantDials("after the end", "")

		n.create(2)
		_ = m.join(t.Context(), snapshot, time.Second)
		m.wantDials("if the seed responds", "2")
		_ = m.join(t.Context(), snapshot, time.Second)
		m.wantDials("with a peer", "")
	})
}

func TestNodesTryTheSeedsInARandomOrder(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		m := n.create(1)
		firsts := map[netip.AddrPort]bool{}
		for range 100 {
			firsts[m.withoutLive([]netip.AddrPort{at(2), at(3)})[0]] = true
		}
		if len(firsts) != 2 {
			t.Errorf("only %v comes first", firsts)
		}
	})
}

func TestANodeThatLosesItsLastPeerTriesEachFailedMemberAtOnce(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		m, failed, left := n.start(1), n.create(2), n.create(3, joining(1))
		m.meet(failed, left)
		pass(time.Second)
		left.quit()
		pass(time.Second)

		failed.kill()
		pass(detection)

		m.wantDials("alone", "2")
		if got := m.remembered([]netip.AddrPort{at(1), at(2)}); !slices.Equal(got, []netip.AddrPort{at(2)}) {
			t.Errorf("with a snapshot of itself and the failed node, it tries %v", got)
		}
		if found, lost := m.timesLogged("found other"), m.timesLogged("no other node"); found != 1 || lost != 1 {
			t.Errorf("the log has %d lines for found nodes, and %d for their loss", found, lost)
		}
	})
}

func TestTheErrorOfAJoinHasItsCause(t *testing.T) {
	withKey := func(key byte) func(*Gossip) {
		return func(g *Gossip) {
			g.ring, _ = keyring.Open("", func() [][]byte { return [][]byte{slices.Repeat([]byte{key}, keyring.KeyLen)} })
		}
	}
	inNetwork(t, func(t *testing.T, n *network) {
		n.create(1, withKey(1))
		n.start(2, joining(1), withKey(2)).wantReports("with another key", discovery.Auth.String())

		if err := n.create(3, joining(0)).join(t.Context(), nil, time.Second); fmt.Sprint(err) != "gossip: no such host" {
			t.Errorf("with an unknown name: %v", err)
		}
	})
	for cause, hasHint := range map[string]bool{"reset by peer": true, "broken pipe": true, "refused": false} {
		if text := explain(errors.New(cause)); strings.Contains(text, "gossip port") != hasHint {
			t.Errorf("got %q", text)
		}
	}
}

func TestASeedExcusesOnlyAClosedPortOfItsMachineThatIsInJoin(t *testing.T) {
	closed := netip.MustParseAddrPort("127.0.0.1:1")
	alsoJoining := func(g *Gossip) {
		g.cfg.Join = append(g.cfg.Join, closed.String())
		g.seeds = append(g.seeds, nil)
	}
	inNetwork(t, func(t *testing.T, n *network) {
		want := func(when string, err error, fails bool) {
			if (err != nil) != fails {
				t.Errorf("%s: got %v", when, err)
			}
		}
		seed := n.create(1, joining(1), alsoJoining)
		want("its machine", seed.join(t.Context(), nil, time.Second), false)
		want("another machine", n.create(2, joining(2, 9)).join(t.Context(), nil, time.Second), true)
		want("from the snapshot", n.create(3, joining(3)).join(t.Context(), []netip.AddrPort{closed}, time.Second), true)

		stranger := n.create(4, func(g *Gossip) { g.cfg.Label = none })
		n.mu.Lock()
		n.up[closed.String()] = stranger
		n.mu.Unlock()
		want("another cluster listens there", seed.join(t.Context(), nil, time.Second), true)
	})
}

func TestANameKeepsItsAddressesWhileItDoesNotResolve(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		var toward [][]netip.AddrPort
		m := n.create(2, joining(0))
		m.self.Toward = func(addrs []netip.AddrPort) { toward = append(toward, addrs) }

		n.name(1)
		_, _ = m.resolve(t.Context(), time.Second)
		n.name()
		_, _ = m.resolve(t.Context(), time.Second)

		if got := fmt.Sprint(m.lastSeeds(), toward); got != fmt.Sprintf("[%v] [[%[1]v]]", at(1)) {
			t.Errorf("the seeds and the hints for the own address are %s", got)
		}
	})
}

func TestChangesAreCollectedForAMomentAndEachIsReportedOnce(t *testing.T) {
	inNetwork(t, func(_ *testing.T, n *network) {
		m := n.start(1)
		m.wantReports("at the start", "[1]")

		m.meet(n.create(2))
		pass(collectFor / 2)
		third := n.create(3)
		m.meet(third)
		m.wantReports("at first", "")
		pass(collectFor / 2)
		m.wantReports("after a moment", "[2 3]")
		pass(2 * time.Second)
		m.wantReports("after the attempt that follows the first peer", "[1 2 3]")
		pass(2 * checkEvery)
		m.wantReports("without a change", "")

		m.meet(n.create(4))
		pass(collectFor)
		m.wantReports("after the next change", "[4]")
	})
}

func TestACommandListsOnlyTheOthers(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		n.start(3, asCommand).wantReports("a command that finds no node", "[]")
		n.create(1)
		command := n.start(2, joining(1), asCommand)

		if c := command.report(true); len(c.skipped) > 0 {
			t.Errorf("it shows %v as skipped", c.skipped)
		}
		command.wantReports("the command", "[1]")
		command.quit()
	})
}

func TestAFailureOfTheKeysLastsUntilTheyAreBack(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		var isLost atomic.Bool
		m := n.start(1, func(g *Gossip) {
			g.ring, _ = keyring.Open("", func() [][]byte {
				return map[bool][][]byte{false: {make([]byte, keyring.KeyLen)}}[isLost.Load()]
			})
		})
		pass(checkEvery)
		m.wantReports("with the keys", "[1]")

		isLost.Store(true)
		pass(2 * checkEvery)
		m.wantReports("without them", discovery.Unavailable.String())
		isLost.Store(false)
		pass(checkEvery)
		m.wantReports("after their return", "[1]")

		if m.timesLogged("reloaded the keys") > 0 {
			t.Error("the log has a change of the keys, but they are the same")
		}
	})
}

func TestTheWarningAboutTrafficIsArmedAgainInASmallCluster(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		if m := n.start(1, func(g *Gossip) { g.warned = true }); m.warned {
			t.Error("the session does not compare the number of members with the limit")
		}
	})
}

func TestOnlyALiveSidecarOfTheClusterIsAPeer(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		m := n.create(1)

		m.meet(n.create(2, ofAnotherCluster), n.create(3, func(g *Gossip) { g.tags[tagLeft] = "1" }))

		if !m.alone() {
			t.Error("a node of another cluster, or one that is leaving, counts as a peer")
		}
	})
}

func TestANodeStopsGossipingOnlyIfNewNodesDoNotNeedIt(t *testing.T) {
	const after = 20 * time.Second
	leaving := func(g *Gossip) { g.cfg.LeaveAfter = after }
	inNetwork(t, func(t *testing.T, n *network) {
		seed := n.start(1, joining(1), leaving)
		needed := map[string]*machine{
			"a seed":                      seed,
			"a node without leave_after":  n.start(2, joining(1)),
			"a node with an unknown name": n.start(3, joining(1, 0), leaving),
			"a lone node":                 n.start(4, joining(9), leaving),
		}
		m := n.start(5, joining(1), leaving)

		pass(after / 2)
		m.meet(n.create(6))
		pass(after)
		if m.hasEnded() {
			t.Error("it has stopped too early after a change")
		}
		pass(2 * checkEvery)

		if !m.hasEnded() || m.timesLogged("leave_after") != 1 {
			t.Error("it has not stopped, or not logged why")
		}
		for name, other := range needed {
			if other.hasEnded() {
				t.Errorf("%s has stopped", name)
			}
		}
	})
}

func TestTheSnapshotHasLiveAndThenFailedSidecarsOfTheCluster(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		file := filepath.Join(t.TempDir(), "snapshot")
		want := func(when string, numbers ...int) {
			t.Helper()
			var addrs []netip.AddrPort
			for _, number := range numbers {
				addrs = append(addrs, at(number))
			}
			if got, err := loadSnapshot(file); err != nil || !slices.Equal(got, addrs) {
				t.Errorf("%s: the snapshot has %v (%v), want %v", when, got, err, addrs)
			}
		}
		m := n.start(1, withSnapshot(file))
		left := n.create(9, joining(1))
		m.meet(left)
		left.quit() // while it has one peer, which is therefore sure to hear it
		ending := []*machine{n.create(4), n.create(3), n.create(2)}
		m.meet(append(ending, n.create(7), n.create(6), n.create(5), n.create(8, ofAnotherCluster))...)
		pass(2 * time.Second)

		for _, other := range ending {
			other.kill()
		}
		pass(4 * detection) // the library is slower to judge when several nodes are silent
		want("after failures", 5, 6, 7, 2, 3, 4)

		_ = os.Remove(file)
		pass(checkEvery)
		want("without a change")

		last, peer := n.start(10, withSnapshot(file)), n.create(11)
		last.meet(peer)
		pass(checkEvery)
		peer.quit()
		last.quit()
		want("after the last peer has left", 11)
	})
}

func TestAnUnusableSnapshotIsLogged(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		m, plain := n.start(1, withSnapshot(t.TempDir())), n.start(2)
		m.meet(plain)

		pass(checkEvery)

		hasBoth := m.timesLogged("cannot read snapshot") == 1 && m.timesLogged("cannot write snapshot") == 1
		if !hasBoth || plain.timesLogged("snap") > 0 {
			t.Error("want one warning for reading and one for writing, and none without a snapshot")
		}
	})
}

func TestASnapshotHasALimitedNumberOfValidAddresses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "snapshot")
	if err := saveSnapshot(file, slices.Repeat([]netip.AddrPort{at(1)}, snapshotMax+1)); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(file)
	if n := strings.Count(string(text), at(1).String()); n != snapshotMax {
		t.Errorf("%d addresses were saved", n)
	}

	_ = os.WriteFile(file, append(text, at(2).String()...), 0o600)

	if got, err := loadSnapshot(file); len(got) != snapshotMax || got[0] != at(1) {
		t.Errorf("%d addresses were loaded (%v)", len(got), err)
	}
}

func TestANodeThatQuitsSaysWhetherItIsALoneSeed(t *testing.T) {
	for name, c := range map[string]struct {
		join []int
		want string
	}{
		"no join":               {nil, leftAsLoneSeed},
		"itself and a dead one": {[]int{1, 9}, leftAsLoneSeed},
		"itself and a live one": {[]int{1, 2}, "1"},
		"only a dead one":       {[]int{9}, "1"},
	} {
		inNetwork(t, func(t *testing.T, n *network) {
			m, peer := n.start(1, joining(c.join...)), n.create(2)
			m.meet(peer)

			m.quit()

			hasSaid := func(s serf.Member) bool { return s.Tags[tagLeft] == c.want && s.Status == serf.StatusLeft }
			if members := peer.serf.Members(); !slices.ContainsFunc(members, hasSaid) {
				t.Errorf("%s: the peer knows %v, want a node that has left with %q", name, members, c.want)
			}
		})
	}
}

func TestALoneNodeQuitsAtOnce(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		m := n.start(1)
		m.Refresh() // the next attempt to join now waits for its turn
		pass(time.Millisecond)
		began := time.Now()

		m.quit()

		if took := time.Since(began); took > 0 || m.serf.State() != serf.SerfShutdown {
			t.Errorf("it is %v after %v", m.serf.State(), took)
		}
	})
}

func TestASeedThatHasLeftIsContactedEverySecondUntilForgetAfter(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		seed := n.start(1, joining(1))
		m := n.start(2, joining(1), func(g *Gossip) {
			g.cfg.ForgetAfter = time.Minute
			g.tune = func(c *serf.Config) { c.TombstoneTimeout = 20 * time.Second }
		})
		m.meet(n.create(3))
		pass(startPhase)
		m.take(&m.dials)

		seed.quit()
		pass(2 * time.Minute)

		if tries := len(m.take(&m.dials)); tries < 55 || tries > 65 {
			t.Errorf("%d attempts, want about 60", tries)
		}
	})
}

func TestTheNameOfTheLastSeedIsFollowedForALimitedTime(t *testing.T) {
	inNetwork(t, func(_ *testing.T, n *network) {
		n.name(1)
		seed := n.create(1, calm)
		m := n.start(2, joining(0))
		m.meet(n.create(3, calm))
		pass(startPhase)
		m.take(&m.dials)

		n.name(1, 8)
		pass(checkEvery)
		m.wantDials("while the seed lives", "")
		seed.kill()
		pass(detection)
		m.wantDials("after its failure", "8")
		n.name(1)
		pass(checkEvery)
		m.wantDials("with the former address", "")

		pass(restart.ExpectedBack)
		n.name(9)
		pass(checkEvery)
		m.wantDials("much later", "")
	})
}

func TestAddressesInJoinAreNotLookedUpAgainWhenASeedFails(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		var lookups atomic.Int32
		seed := n.create(1)
		m := n.start(2, joining(1), func(g *Gossip) {
			g.lookUp = func(ctx context.Context, entry string) ([]netip.AddrPort, error) {
				lookups.Add(1)
				return n.lookUp(ctx, entry)
			}
		})
		m.meet(n.create(3))
		pass(startPhase)
		lookups.Store(0)

		seed.kill()
		pass(detection)

		if lookups.Load() > 0 {
			t.Errorf("%d lookups", lookups.Load())
		}
	})
}

// calm saves CPU time in long tests: the node responds, but sends no probes and no gossip.
func calm(g *Gossip) {
	g.tune = func(c *serf.Config) {
		c.MemberlistConfig.ProbeInterval = 0
		c.MemberlistConfig.GossipInterval = 0
	}
}

func TestInALargeClusterOnlySomeMembersLookForASeedInEachSecond(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		n.name(1)
		seed := n.create(1)
		m := n.start(2, joining(0), calm)
		pass(checkEvery)
		seed.quit()
		for number := range 2 * seedProbers {
			m.meet(n.create(10+number, calm))
		}
		n.name(1, 9)
		m.take(&m.dials)

		pass(time.Minute)

		dials := " " + strings.Join(m.take(&m.dials), " ")
		for _, number := range []string{" 1", " 9"} { // the former address, and the new one
			if tries := strings.Count(dials, number); tries == 0 || tries > 55 {
				t.Errorf("%d attempts at%s in a minute, want about 28", tries, number)
			}
		}
	})
}

func TestANodeAwaitsALimitedNumberOfSeeds(t *testing.T) {
	var members []serf.Member
	for number := range joinMax + 2 { // the first has no port
		tags := map[string]string{tagLeft: leftAsLoneSeed}
		members = append(members, serf.Member{Addr: at(1).Addr().AsSlice(), Port: uint16(number), Tags: tags})
	}
	departed := departedSeeds{}

	departed.update(time.Now(), time.Time{}, nil, members)

	if _, isAwaited := departed[netip.AddrPortFrom(at(1).Addr(), 0)]; isAwaited || len(departed) != joinMax {
		t.Errorf("it awaits %d, and the one without a port: %t", len(departed), isAwaited)
	}
}
