package scenarios

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestNodesThatApplyForAVacantRoleTogetherHaveOneLeader(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		for i, delay := range []time.Duration{0, 20 * time.Millisecond, 300 * time.Millisecond} {
			w.Delay(w.Node(1), w.Node(2), delay)
			w.Delay(w.Node(1), w.Node(3), delay)
			for j, apart := range []time.Duration{0, 100 * time.Microsecond, 5 * time.Millisecond, 200 * time.Millisecond} {
				ctx, cancel := context.WithCancel(w.Context())
				var terms atomic.Int32
				for _, n := range w.Nodes() {
					w.Go(func() {
						_ = n.Client().Lead(ctx, fmt.Sprint("role-", i, j), func(ctx context.Context) error { // it ends with ctx
							terms.Add(1)
							<-ctx.Done()
							return nil
						})
					})
					time.Sleep(apart)
				}
				w.Await("a term has begun", 5*time.Second, func() error {
					if terms.Load() == 0 {
						return errors.New("no node leads")
					}
					return nil
				})
				w.Sleep(time.Second)
				if terms.Load() != 1 {
					t.Errorf("with a delay of %v and applications %v apart, %d terms began", delay, apart, terms.Load())
				}
				cancel()
			}
		}
	})
}

// slowLeaders counts the terms of a role, and those that began while another one had not ended.
type slowLeaders struct{ working, terms, overlaps atomic.Int32 }

// apply lets an application lead with work that needs three seconds to stop.
func (l *slowLeaders) apply(w world, app *nodetest.App, opts ...client.CallOption) {
	w.Go(func() {
		_ = app.Lead(w.Context(), "job", func(ctx context.Context) error { // it ends with the test
			l.terms.Add(1)
			if l.working.Add(1) > 1 {
				l.overlaps.Add(1)
			}
			<-ctx.Done()
			<-time.After(3 * time.Second)
			l.working.Add(-1)
			return nil
		}, opts...)
	})
	w.Sleep(spread)
}

func TestTheNextLeaderBeginsWhenTheWorkOfAClosedClientHasEnded(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		var l slowLeaders
		closing := w.Node(1).Connect(client.Options{})
		l.apply(w, closing)
		l.apply(w, w.Node(2).Client())
		check(t, closing.Close())
		w.Sleep(spread)
		if l.terms.Load() != 2 || l.overlaps.Load() != 0 {
			t.Errorf("%d terms with %d overlaps", l.terms.Load(), l.overlaps.Load())
		}
	})
}

func TestTheLeaderOfThreeNodesWorksThroughTheEndOfAPartition(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		var l slowLeaders
		for _, n := range w.Nodes() {
			l.apply(w, n.Client(), client.Majority())
		}
		w.Partition(w.Node(1))
		w.Sleep(time.Minute)
		w.Heal()
		w.Sleep(time.Minute)
		if l.terms.Load() != 2 || l.working.Load() != 1 {
			t.Errorf("%d terms began, and %d run", l.terms.Load(), l.working.Load())
		}
	})
}

func TestTheSmallerSideDoesNotDisplaceTheLeaderAfterAPartition(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 5, NoApps: true}, func(t *testing.T, w world) {
		var l slowLeaders
		// The second one waits on the smaller side, with an earlier turn than the third.
		for _, n := range w.Nodes()[:3] {
			l.apply(w, n.Client(), client.Majority())
		}
		w.Partition(w.Nodes()[:2]...)
		w.Sleep(time.Minute)
		wantWords(t, "the log", w.Node(2).Log(), "a role waits for a majority")
		if table := w.must(w.Node(1), "state leaders"); hasWords(table, "job") == nil {
			t.Errorf("the smaller side shows a leader: %s", table)
		}
		terms := l.terms.Load()
		w.Heal()
		w.Sleep(time.Minute)
		wantWords(t, "the log", w.Node(2).Log(), "no longer waits for a majority")
		wantWords(t, "the leaders", oneLine(w.must(w.Node(1), "state leaders")), "job node-3 node-")
		if l.terms.Load() != terms || l.working.Load() != 1 {
			t.Errorf("%d terms began after the partition, and %d run", l.terms.Load()-terms, l.working.Load())
		}
	})
}
