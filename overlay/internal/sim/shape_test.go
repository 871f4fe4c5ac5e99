package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var shapeNodes = flag.Int("shape", 100, "nodes in the tests of the overlay's shape; an even number")

// Calls and broadcasts follow the links, so their hops must not depend on how the cluster came about.
func TestTheOverlayIsAsShallowAsARandomGraph(t *testing.T) {
	quick.SkipHeavy(t)
	for _, growth := range Growths {
		t.Run(growth.Name, func(t *testing.T) {
			var depths, dials []float64
			forSeeds(t, 5, func(t *testing.T, seed uint64) {
				w := New(LAN(seed))
				w.Grow(growth, *shapeNodes)
				dials = append(dials, float64(w.Report.Dials[protocol.LinkOverlay.String()])/float64(len(w.Nodes)))
				depths = append(depths, relativeDepth(t, w))
				if growth.IsHealed {
					wantMixedHalves(t, w.Graph())
				}
			})

			t.Logf("%.2f times as deep as a random graph, with %.1f dials per join", median(depths), median(dials))
			if median(depths) > depthMax {
				t.Errorf("the relative depths are %.2f, want a median of at most %v", depths, depthMax)
			}
		})
	}
}

// depthMax is the highest acceptable result of relativeDepth.
const depthMax = 1.15

// relativeDepth returns the hops to the farthest node, divided by those in random graphs.
func relativeDepth(t *testing.T, w *World) float64 {
	t.Helper()
	waitFor(t, w, 90*time.Second, func() string {
		w.Run(time.Second) // the check takes long
		return w.OneCluster(w.Running())
	})
	g := w.Graph()
	var random []float64
	for seed := range uint64(5) {
		random = append(random, regularGraph(seed, len(g), w.cfg.Core.Views.Active).Shape().Farthest)
	}
	return g.Shape().Farthest / median(random)
}

// wantMixedHalves checks the links between the halves. A few of them keep the hops low, but carry all the traffic.
func wantMixedHalves(t *testing.T, g Graph) {
	t.Helper()
	across := 0
	for _, peers := range g[:len(g)/2] {
		for _, p := range peers {
			if p >= len(g)/2 {
				across++
			}
		}
	}
	t.Logf("%d links join the halves", across)
	if want := len(g) * 2 / 5; across < want {
		t.Errorf("want at least %d links between the halves", want)
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// regularGraph pairs the ends of all links at random, until there is no loop and no double link.
func regularGraph(seed uint64, n, degree int) Graph {
	rng := rand.New(rand.NewPCG(seed, 1))
again:
	for {
		g := make(Graph, n)
		for ends := range slices.Chunk(rng.Perm(n*degree), 2) {
			a, b := ends[0]/degree, ends[1]/degree
			if a == b || slices.Contains(g[a], b) {
				continue again
			}
			g[a] = append(g[a], b)
			g[b] = append(g[b], a)
		}
		return g
	}
}

// The seeds of a large cluster send a newcomer to other members. If those do not respond, the seeds must accept it.
func TestANewcomerJoinsIfOnlyItsSeedsRespond(t *testing.T) {
	quick.SkipHeavy(t)
	for fault, cause := range map[string]func(w *World, newcomer, member *Node){
		"firewall": (*World).Cut,
		"paused":   func(w *World, _, member *Node) { w.Pause(member) },
		"killed":   func(w *World, _, member *Node) { w.Crash(member) },
	} {
		for _, seeds := range []int{1, 3, 5} {
			t.Run(fmt.Sprint(fault, " with ", seeds, " seeds"), func(t *testing.T) {
				forSeeds(t, 10, func(t *testing.T, seed uint64) {
					growth := Growth{Seeds: seeds, Gap: inTurn}
					w := New(LAN(seed))
					w.Grow(growth, 36)
					members := w.Running()[seeds:]

					newcomer := w.Start(w.contactsFor(growth)...)
					for _, m := range members {
						// The seeds keep their peers, so that they have no free place.
						isPeer := func(s *Node) bool { return slices.Contains(s.core.Active(), m.ID) }
						if slices.ContainsFunc(w.Nodes[:seeds], isPeer) {
							w.Cut(newcomer, m)
						} else {
							cause(w, newcomer, m)
						}
					}

					t.Log(waitFor(t, w, time.Second, func() string {
						if len(newcomer.core.Active()) == 0 {
							return "the newcomer has no peer"
						}
						return ""
					}))
				})
			})
		}
	}
}

// The cores carry the idle cluster, but fall behind while it doubles its size.
func TestNewcomersJoinALargeClusterThatLacksCPUTime(t *testing.T) {
	quick.SkipHeavy(t)
	var depths []float64
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		growth := Growth{Seeds: 3, Gap: inTurn}
		w := New(LAN(seed))
		w.Grow(growth, 50)
		cpu := &CPU{Cores: 0.8, nodes: w.Running()}
		for _, n := range w.Nodes {
			n.cpu = cpu
		}

		began := w.Now()
		for range 50 {
			w.Start(w.contactsFor(growth)...).RunOn(cpu)
			w.Run(growth.Gap)
		}

		waitFor(t, w, 2*time.Minute, func() string {
			w.Run(time.Second) // the check takes long
			return w.Settled()
		})
		t.Logf("seed %d: settled after %v", seed, w.Now()-began)
		depths = append(depths, relativeDepth(t, w))
	})
	if median(depths) > depthMax {
		t.Errorf("the relative depths are %.2f, want a median of at most %v", depths, depthMax)
	}
}

// BenchmarkRelayedMessages reports simulated times in a cluster with three seeds and a round trip of 2 ms.
func BenchmarkRelayedMessages(b *testing.B) {
	cfg := LAN(max(1, *SeedFlag))
	cfg.Latency, cfg.Jitter = time.Millisecond, 0
	w := New(cfg)
	w.Grow(Growth{Seeds: 3, Gap: inTurn}, *shapeNodes)
	milliseconds := func(done func() bool) float64 {
		began := w.Now()
		for !done() {
			if w.Failed() != "" || w.Now()-began > time.Minute {
				b.Fatalf("a message has not arrived: %s", w.Failed())
			}
			w.Run(100 * time.Microsecond)
		}
		return float64(w.Now()-began) / float64(time.Millisecond)
	}
	var abcasts, calls []float64
	for b.Loop() {
		sender := w.Nodes[w.rng.IntN(len(w.Nodes))]
		sender.Publish("news", 100)
		abcasts = append(abcasts, milliseconds(func() bool {
			reached, _ := w.Reached(w.Broadcasts()-1, w.Nodes)
			return reached == len(w.Nodes)
		}))
		call := sender.Ask(protocol.Selector{}, 5*time.Second, 32, 0)
		calls = append(calls, milliseconds(func() bool { return call.Done }))
	}
	b.ReportMetric(median(abcasts), "ms/abcast")
	b.ReportMetric(median(calls), "ms/multicall")
}
