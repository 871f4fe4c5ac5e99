package client_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestOnlyAWorkerWithoutASidecarRetriesQuickly(t *testing.T) {
	for name, test := range map[string]struct {
		serves bool
		next   manner
		want   time.Duration
	}{
		"a worker":         {true, manner{isAbsent: true}, 100 * time.Millisecond},
		"a caller":         {false, manner{isAbsent: true}, time.Second},
		"a refused worker": {true, manner{refusesHello: true}, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			sidecars := &successors{}
			c := sidecars.dial(t.Context(), t, false)
			if test.serves {
				succeeds(t, c.Handle(t.Context(), "m", echo))
			}

			sidecars.replace(test.next)
			succeeds(t, c.Close())

			var longest time.Duration
			for i, at := range sidecars.dials[1:] {
				longest = max(longest, at.Sub(sidecars.dials[i]))
			}
			if longest < test.want/2 || longest > test.want {
				t.Errorf("%s: the longest pause is %v, want nearly %v", name, longest, test.want)
			}
		})
	}
}

func TestWorkersFindTheirFirstSidecarTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 1})
		o := client.Options{Socket: c.Node(1).Socket(), Optional: true, Log: slog.New(slog.DiscardHandler)}
		c.Node(1).Stop()
		var workers []*client.Client
		for range 5 {
			worker, err := client.Dial(c.Context(), o)
			succeeds(t, err)
			t.Cleanup(func() { _ = worker.Close() })
			succeeds(t, worker.Handle(t.Context(), "m", echo))
			workers = append(workers, worker)
		}
		c.Sleep(5 * time.Second)

		c.Node(1).Start()
		c.Sleep(restart.SearchMax)

		for i, worker := range workers {
			if worker.Node().ID == "" {
				t.Errorf("worker %d has not connected after %v", i, restart.SearchMax)
			}
		}
	})
}
