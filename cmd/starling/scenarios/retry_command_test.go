package scenarios

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const retryingCall = "multicall count --retry if-not-executed --timeout 20s"

// countRuns lets each node serve the method count, and returns how often it has run there.
func countRuns(w world) []atomic.Int32 {
	runs := make([]atomic.Int32, len(w.Nodes()))
	for i, n := range w.Nodes() {
		n.App().Serve("count", func(context.Context, *client.Request) (client.Payload, error) {
			runs[i].Add(1)
			return client.Payload{}, nil
		})
	}
	w.Sleep(spread)
	return runs
}

func wantOneRunEach(t *testing.T, runs []atomic.Int32) {
	t.Helper()
	for i := range runs {
		if got := runs[i].Load(); got != 1 {
			t.Errorf("node-%d ran the handler %d times, want once", i+1, got)
		}
	}
}

func TestTheCommandRetriesUntilADrainEndsAndPrintsOneTable(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		runs := countRuns(w)
		w.must(w.Node(3), "drain")
		w.Go(func() {
			w.Sleep(3 * spread)
			w.must(w.Node(3), "drain --undo")
		})

		said := w.must(w.Node(1), retryingCall+" --expect 3")

		wantOneRunEach(t, runs)
		wantWords(t, "the table", said, "3 of 3 replied; executed: 3 yes, 0 no, 0 maybe")
		if rows := strings.Count(said, "node-"); rows != 3 {
			t.Errorf("got %d rows, want 3:\n%s", rows, said)
		}
	})
}

func TestTheCommandRetriesNoNodeThatMayHaveRunTheHandler(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		countRuns(w)
		var runs atomic.Int32
		w.Node(2).App().Serve("count", func(context.Context, *client.Request) (client.Payload, error) {
			runs.Add(1)
			return client.Payload{}, context.Canceled
		})
		w.must(w.Node(3), "drain")

		said, code := w.run(w.Node(1), retryingCall+" -o json")

		wantWords(t, "the results", said, `"app_error"`, `"rejected"`, `"some"`)
		if code != term.Partial || runs.Load() != 1 {
			t.Errorf("got exit code %d and %d runs of the failing handler, want 3 and 1", code, runs.Load())
		}
	})
}

func TestARetryOfTheCommandFollowsARestartedSidecar(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		runs := countRuns(w)
		w.Node(3).Kill()
		w.Sleep(crashIsDown)
		w.Go(func() {
			w.Sleep(3 * spread)
			w.Node(3).Start()
		})

		w.must(w.Node(1), retryingCall)

		wantOneRunEach(t, runs)
	})
}

func TestTheCommandRefusesARetryThatItCannotMake(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1}, func(t *testing.T, w world) {
		for _, flags := range []string{" --stream", " --batch 1", " --retry always"} {
			said, code := w.run(w.Node(1), retryingCall+flags)
			if code != term.Usage || !strings.Contains(said, "--retry") {
				t.Errorf("%s: got exit code %d and %q, want a usage error", flags, code, said)
			}
		}
	})
}
