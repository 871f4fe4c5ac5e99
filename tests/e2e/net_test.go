package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

func TestMain(m *testing.M) {
	if err := netns.Prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	clustertest.Main(m)
}

const (
	failure = 6 * time.Second  // until the other nodes declare that an unreachable node is down
	heal    = 11 * time.Second // 10 s and one interval of discovery
	budget  = 2 * time.Second
)

// wantReplies waits until a multicall from each of the given nodes has exactly this number of replies.
func wantReplies(t *testing.T, w *clustertest.Cluster, from []*localcluster.Node, replies int, within time.Duration) {
	t.Helper()
	w.Await(fmt.Sprintf("%s to %s are answered by %d", from[0].Name, from[len(from)-1].Name, replies), within, func() error {
		for _, b := range from {
			a, err := b.Client().Multicall(t.Context(), localcluster.EchoMethod, client.Text("hello"), client.Timeout(budget))
			if err != nil { // on a slow machine, the call can fail while many new sidecars connect to each other
				return fmt.Errorf("%s: %w", b.Name, err)
			}
			if a.Summary.Replied != replies {
				return fmt.Errorf("%s: %d asked, %d replied: %+v", b.Name, a.Summary.Asked, a.Summary.Replied, a.Verdicts)
			}
		}
		return nil
	})
}

// A network partition separates two halves without closing connections. Each half must continue to work, and both must form one
// cluster again after the partition.
func TestAPartitionHeals(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 8)
	w := clustertest.Start(t, n.options())
	left, right := w.Nodes()[:4], w.Nodes()[4:]
	wantReplies(t, w, w.Nodes(), 8, time.Second)

	for round := 1; round <= 2; round++ {
		n.Cut("left", "right")
		began := time.Now()
		a := w.Multicall(left[0], client.Timeout(budget))
		w.WantVerdicts(a, right, client.Unreachable, client.TimedOut, client.Down, client.Lost)
		w.LogDuration("one verdict for each of both halves", began, budget)
		w.Await("the left know the left", 2*failure, func() error { return w.Complete(4, right...) })
		w.Await("the right know the right", 2*failure, func() error { return w.Complete(4, left...) })
		if err := w.OneComponent(5, right...); err != nil {
			t.Error(err)
		}
		wantReplies(t, w, left, 4, time.Second)
		wantReplies(t, w, right, 4, time.Second)

		n.Mend()
		began = time.Now()
		w.Await("all know all again", heal, func() error { return w.Complete(8) })
		w.Await("and are one component", heal, func() error { return w.OneComponent(5) })
		w.LogDuration(fmt.Sprintf("healed, round %d", round), began, heal)
		wantReplies(t, w, w.Nodes(), 8, time.Second)
	}
}

// The cable of one host is disconnected at the switch. Both ends must close their half-open links and free all file descriptors.
func TestHalfOpenLinksAreDroppedByBothEnds(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 6)
	w := clustertest.Start(t, n.options())
	alone := w.Node(6)
	others := w.Except(alone)
	news := w.WatchMembers(others...)
	wantReplies(t, w, w.Nodes(), 6, time.Second)
	before := map[string]int{}
	for _, b := range w.Nodes() {
		before[b.Name] = descriptors(t, b)
	}

	n.host(alone.Name).Pull()
	began := time.Now()
	a := w.Multicall(others[0], client.Timeout(budget))
	w.LogDuration("verdicts while one is silent", began, budget)
	w.WantVerdicts(a, []*localcluster.Node{alone}, client.Unreachable, client.TimedOut)
	w.AwaitEvent(news, "down", alone.Name, failure-time.Since(began))
	w.Await("it holds no link any more", failure, func() error {
		list, err := alone.Client().Members(t.Context())
		for _, m := range list {
			if m.Linked {
				return fmt.Errorf("still linked to %s", m.Name)
			}
		}
		return err
	})
	b := w.Multicall(alone, client.Timeout(budget))
	for _, v := range b.Verdicts {
		if v.Name != alone.Name && v.Verdict != client.Unreachable && v.Verdict != client.Down {
			t.Errorf("the disconnected node has the wrong verdict for %s: %+v", v.Name, v)
		}
	}
	w.WantEvents(news, "down", "", 1) // no other node was declared down

	n.host(alone.Name).Plug()
	w.Await("it is back", heal, func() error { return w.Complete(6) })
	wantReplies(t, w, w.Nodes(), 6, time.Second)
	w.WantEvents(news, "down", "", 1)
	w.Await("descriptors are as before", failure, func() error {
		for _, b := range w.Nodes() {
			if now := descriptors(t, b); now > before[b.Name]+4 { // a probe connection can be open
				return fmt.Errorf("%s has %d open file descriptors, before the failure it had %d", b.Name, now, before[b.Name])
			}
		}
		return nil
	})
}

// descriptors returns the number of open file descriptors of a sidecar.
func descriptors(t *testing.T, b *localcluster.Node) int {
	t.Helper()
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.PID()))
	if err != nil {
		t.Fatal(err)
	}
	return len(open)
}
