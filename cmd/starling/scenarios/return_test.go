package scenarios

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests are about the moment in which a node returns, and the others have not noticed its absence or its return.

func TestAMessageForTheEarlierProcessOfANodeHasAGap(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		receiver := w.Node(3)
		r, earlier := readTopic(w.Cluster, receiver, "prices"), receiver.ID()
		receiver.Restart()
		w.Sleep(20 * time.Second)
		r.take()
		publishText(t, w.Node(1), "for the name", client.To(earlier)) // as if the sender had resolved the name before it knew of the restart
		publishText(t, w.Node(1), "next")
		w.Sleep(10 * time.Second)
		wantEvents(t, receiver.Name, r, gapMark, "next")
	})
}

func TestANameHasOneResultWhileTwoOfItsProcessesAreMembers(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(2).Kill()
		w.Node(3).Restart() // two nodes cannot report each other, so their earlier processes stay members for a moment
		w.Node(2).Start()
		for range 30 {
			for _, n := range w.Nodes() {
				w.Go(func() {
					if r, err := n.Client().Multicall(t.Context(), nodetest.EchoMethod, client.Text("hi")); err == nil {
						w.Verdicts(r)
					}
				})
			}
			w.Sleep(20 * time.Millisecond)
		}
		w.Sleep(10 * time.Second)
		w.WantVerdicts(w.Node(1).Multicall(), nil)
	})
}

func TestACandidateThatWasPausedDoesNotDisplaceTheLeader(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		var terms [3]atomic.Int32
		first, resign := context.WithCancel(t.Context())
		defer resign()
		for i, ctx := range []context.Context{first, t.Context(), t.Context()} {
			w.Go(func() {
				_ = w.Node(i+1).Client().Lead(ctx, "job", func(ctx context.Context) error {
					terms[i].Add(1)
					<-ctx.Done()
					return nil
				})
			})
			w.Sleep(time.Second)
		}
		w.Node(2).Pause()
		resign()
		w.Sleep(10 * time.Second)
		w.Node(2).Resume()
		w.Sleep(10 * time.Second)
		if paused, later := terms[1].Load(), terms[2].Load(); paused != 0 || later != 1 {
			t.Errorf("the paused node has led %d times and the later one %d times, want 0 and 1", paused, later)
		}
	})
}

func TestANewNodeDoesNotLeadBeforeTheOthersSeeIt(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		var terms [20]atomic.Int32
		apply := func(n *nodetest.Node, role int) {
			w.Go(func() {
				_ = n.Client().Lead(t.Context(), fmt.Sprint("job-", role), func(ctx context.Context) error {
					terms[role].Add(1)
					<-ctx.Done()
					return nil
				})
			})
		}
		added := w.Add("new")
		added.Start()
		for role := range terms {
			apply(added, role)
		}
		for role := range terms { // one role for each moment of the start
			apply(w.Node(1), role)
			w.Sleep(15 * time.Millisecond)
		}
		w.Sleep(10 * time.Second)
		for role := range terms {
			if n := terms[role].Load(); n != 1 {
				t.Errorf("the role %d had %d terms, want 1", role, n)
			}
		}
	})
}
