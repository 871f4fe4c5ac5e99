package scenarios

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
)

func TestForgetAfterEndsUnknownWithoutChangingTheMajority(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range sidecarEnds {
		t.Run(name, func(t *testing.T) {
			// The key of a second source is shorter, so it does not apply.
			keys := `, complete: false, forget_after: 3m}, ` +
				`{kind: static, name: b, contacts: ["10.0.0.1:7827"], complete: false, forget_after: 1m`
			inCluster(t, (&contactList{[]int{1, 2}, keys}).options(2), func(_ *testing.T, w world) {
				end(w.Node(2))
				w.Sleep(170 * time.Second)
				w.expectOutcome(w.Node(1), "unknown", "before forget_after")

				w.Sleep(20 * time.Second)
				w.expectOutcome(w.Node(1), "all", "after forget_after")
				w.expectStatus(w.Node(1), map[string]string{"down": "majority no", "left": "majority yes"}[name])
			})
		})
	}
}

func TestForgetAfterDoesNotApplyToAnExpectedContact(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, (&contactList{[]int{1, 2}, ", forget_after: 1m"}).options(2), func(_ *testing.T, w world) {
		w.Node(2).Kill()
		w.Sleep(3 * time.Minute)
		w.expectOutcome(w.Node(1), "some", "after forget_after")
	})
}

func TestADayEndsUnknownOnlyWithAMajority(t *testing.T) {
	quick.SkipHeavy(t)
	for name, c := range map[string]struct {
		killed []int
		want   string
	}{
		"majority": {[]int{3}, "all"},
		"minority": {[]int{2, 3}, "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, (&contactList{[]int{1}, ", complete: false"}).options(4), func(t *testing.T, w world) {
				w.Node(4).Stop()
				for _, n := range c.killed {
					w.Node(n).Kill()
					w.Sleep(hangIsDown)
				}
				w.Sleep(23 * time.Hour)
				said, _ := w.run(w.Node(1), "multicall demo.echo")
				wantWords(t, "the call", said, "node-3", "node-4", "starling forget")

				w.Sleep(2 * time.Hour)
				w.expectOutcome(w.Node(1), c.want, "after a day")
			})
		})
	}
}

// samplingSource lists node-1 and node-2 in each sample, and node-3 in each third one until it drops that.
type samplingSource struct{ hasDropped atomic.Bool }

func (*samplingSource) Validate() error { return nil }

func (s *samplingSource) Source(discovery.Sidecar) (discovery.Source, error) {
	const ttl = 20 * time.Second
	round := 0
	return discovery.Source{Strategy: discovery.NewPoll(ttl, ttl, ttl, func(context.Context) discovery.Round {
		sample := discovery.Partial{Sample: true, Drawn: 2}
		for n := 1; n <= 3; n++ {
			if addr := fmt.Sprintf("10.0.0.%d:7827", n); n < 3 || (round%3 == 0 && !s.hasDropped.Load()) {
				sample.Candidates = append(sample.Candidates, discovery.Candidate{Key: addr, Addrs: []string{addr}})
			}
		}
		round++
		return discovery.Round{Seen: sample}
	})}, nil
}

func TestEnoughSamplesWithoutAnAddressEndUnknown(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range sidecarEnds {
		t.Run(name, func(t *testing.T) {
			source := &samplingSource{}
			sources := []config.Source{{Kind: "dns", Options: source}}
			o := nodetest.Options{Nodes: 3, Config: "discovery: {sources: []}", Sources: sources}
			inCluster(t, o, func(t *testing.T, w world) {
				end(w.Node(3))
				for range 20 {
					w.Sleep(15 * time.Second)
					if said, code := w.run(w.Node(1), "multicall demo.echo --timeout 1s"); code == 0 {
						t.Fatalf("samples still have the address, but the call succeeds: %s", said)
					}
				}

				// Each sample lacks a listed address with the probability 1/2, so ten are needed.
				source.hasDropped.Store(true)
				w.Sleep(90 * time.Second)
				w.expectOutcome(w.Node(1), "unknown", "after a few samples")
				w.Sleep(3 * time.Minute)
				w.expectOutcome(w.Node(1), "all", "after enough samples")
				w.expectStatus(w.Node(1), "1 "+name)

				// A node that starts later never sees the address.
				w.Node(2).Stop()
				w.Node(2).Start()
				w.Sleep(5 * time.Minute)
				w.expectOutcome(w.Node(2), "all", "on a new node")
			})
		})
	}
}
