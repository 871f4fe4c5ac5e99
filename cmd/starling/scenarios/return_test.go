package scenarios

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests are about the moment in which a node returns, and the others have not noticed its absence or its return.

// restartTwo restarts the last two of five nodes. They cannot report each other, so their earlier processes stay members for a moment.
func (w world) restartTwo() {
	w.Node(4).Kill()
	w.Node(5).Kill()
	w.Node(4).Start()
	w.Node(5).Start()
}

func TestNoMessageOfARestartedSenderOvertakesTheGap(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 5, NoApps: true}, func(t *testing.T, w world) {
		r, sender := readTopic(w.Cluster, w.Node(1), "prices"), w.Node(5)
		w.Partition(sender)
		publishText(t, sender, "lost")
		w.Sleep(10 * time.Second)
		r.take()
		publishText(t, sender, "lost too")
		sender.Kill()
		w.Heal()
		sender.Start()
		w.Await("the sender publishes", time.Minute, func() error {
			_, err := sender.Client().Publish(t.Context(), "prices", client.Text("next"))
			return err
		})
		w.Sleep(20 * time.Second)
		if got := r.take(); !slices.Contains(got, "next") || got[0] != gapMark {
			t.Errorf("received %q, want a gap before the next message", got)
		}
	})
}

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
	inCluster(t, nodetest.Options{Nodes: 5}, func(t *testing.T, w world) {
		w.restartTwo()
		for range 30 {
			for _, n := range []*nodetest.Node{w.Node(1), w.Node(5)} {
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
		var l leaders
		added := w.Add("new")
		added.Start()
		w.Go(func() {
			for s, err := added.Client().Status(t.Context()); err == nil && s.GetPhase() != "joined"; s, err = added.Client().Status(t.Context()) {
				<-time.After(5 * time.Millisecond)
			}
			<-time.After(20 * time.Millisecond)
			l.apply(t.Context(), w, w.Node(1), 0)
		})
		w.Go(func() {
			_ = added.Client().Lead(t.Context(), "job", func(ctx context.Context) error {
				l.terms.Add(1)
				<-ctx.Done()
				return nil
			})
		})
		<-time.After(10 * time.Second)
		if terms := l.terms.Load(); terms != 1 {
			t.Errorf("%d terms, want 1", terms)
		}
		added.Client().Kill() // so that no work begins at the end of the test
	})
}
