package scenarios

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// runs records when the handler of the method "reload" began on each node.
type runs struct {
	mu    sync.Mutex
	began time.Time
	list  []string // such as "node-1 at 2s"
}

func (r *runs) take() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := strings.Join(slices.Sorted(slices.Values(r.list)), ", ")
	r.list, r.began = nil, time.Now()
	return text
}

// serveReload serves a method that takes a second. It fails or hangs on the nodes that the payload names, as in "fail node-2".
func serveReload(w world) *runs {
	r := &runs{began: time.Now()}
	for _, n := range w.Nodes() {
		n.App().Serve("reload", func(ctx context.Context, q *client.Request) (client.Payload, error) {
			r.mu.Lock()
			r.list = append(r.list, fmt.Sprint(n.Name, " at ", time.Since(r.began).Round(time.Second)))
			r.mu.Unlock()
			<-time.After(time.Second)
			if strings.Contains(q.Payload.String(), "hang "+n.Name) {
				<-ctx.Done()
				<-time.After(time.Second) // an error at the deadline could overtake the timeout
			}
			if strings.Contains(q.Payload.String(), n.Name) {
				return client.Payload{}, errors.New("wrong configuration")
			}
			return client.Text("ok"), nil
		})
	}
	return r
}

// outcomes returns the verdict and the execution of each result, such as "replied/yes".
func outcomes(list []client.NodeVerdict) string {
	var words []string
	for _, v := range list {
		words = append(words, fmt.Sprint(v.Verdict, "/", v.Executed))
	}
	return strings.Join(words, " ")
}

func TestARollingCallRunsInBatchesAndStopsAfterFailures(t *testing.T) {
	quick.SkipHeavy(t)
	const ok, failed, skipped = "replied/yes ", "app_error/yes ", "not_attempted/no "
	inCluster(t, nodetest.Options{Nodes: 5}, func(t *testing.T, w world) {
		ran := serveReload(w)
		for _, c := range []struct {
			name, payload string
			options       []client.CallOption
			deadline      time.Duration
			results, runs string
		}{
			{
				"longer than the timeout of a batch", "", []client.CallOption{client.Batch(2), client.Pause(9 * time.Second)}, 0,
				ok + ok + ok + ok + ok, "node-1 at 0s, node-2 at 0s, node-3 at 10s, node-4 at 10s, node-5 at 20s",
			},
			{
				"a share is rounded down", "fail node-2", []client.CallOption{client.BatchPercent(39), client.RetryIfNotExecuted()}, 0,
				ok + failed + skipped + skipped + skipped, "node-1 at 0s, node-2 at 1s",
			},
			{
				"maybe is a failure", "hang node-1", []client.CallOption{client.Batch(2)}, 0,
				"timed_out/maybe " + ok + skipped + skipped + skipped, "node-1 at 0s, node-2 at 0s",
			},
			{
				"two failures", "fail node-1 node-3", []client.CallOption{client.Batch(1), client.MaxFailures(2)}, 0,
				failed + ok + failed + skipped + skipped, "node-1 at 0s, node-2 at 1s, node-3 at 2s",
			},
			{
				"no batch begins shortly before the deadline", "", []client.CallOption{client.Batch(1)}, 2500 * time.Millisecond,
				ok + ok + skipped + skipped + skipped, "node-1 at 0s, node-2 at 1s",
			},
			{"a selection", "", []client.CallOption{client.Batch(1), client.To("node-4", "node-2")}, 0, ok + ok, "node-2 at 0s, node-4 at 1s"},
			{"no targets", "", []client.CallOption{client.BatchPercent(50), client.InZone("none")}, 0, "", ""},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			if c.deadline > 0 {
				cancel()
				ctx, cancel = context.WithTimeout(t.Context(), c.deadline)
			}
			r, err := w.Node(3).Client().Multicall(ctx, "reload", client.Text(c.payload), c.options...)
			cancel()
			check(t, err)
			w.Sleep(15 * time.Second)
			if got := outcomes(r.Verdicts); got != strings.TrimSpace(c.results) || r.Summary.Asked != len(r.Verdicts) {
				t.Errorf("%s: results %s, want %s; summary %+v", c.name, got, c.results, r.Summary)
			}
			if got := ran.take(); got != c.runs {
				t.Errorf("%s: it ran on %s, want %s", c.name, got, c.runs)
			}
		}
	})
}

func TestARollingCallEndsWithItsCaller(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		ran := serveReload(w)
		for _, pause := range []time.Duration{0, 5 * time.Second} {
			for _, err := range w.Node(1).Client().MulticallStream(t.Context(), "reload", client.Payload{}, client.Batch(1), client.Pause(pause)) {
				check(t, err)
				w.Sleep(100 * time.Millisecond)
				break
			}
			w.Sleep(20 * time.Second)
			if got := ran.take(); strings.Contains(got, "node-3") || strings.Contains(got, "node-2") != (pause == 0) {
				t.Errorf("with a pause of %v, it ran on %s", pause, got)
			}
		}
		w.awaitMetric(w.Node(1), time.Second, `starling_rpc_open{what="calls"}`, 0)
	})
}

func TestARollingCallReportsNodesThatChangeMeanwhile(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		var got []client.NodeVerdict
		for v, err := range w.Node(1).Client().MulticallStream(t.Context(), nodetest.EchoMethod, client.Payload{}, client.Batch(1), client.Pause(20*time.Second)) {
			if errors.Is(err, client.ErrIncomplete) && len(got) == 4 {
				break
			}
			check(t, err)
			if got = append(got, v); len(got) == 1 {
				w.Node(2).Kill()
				w.Add("node-4").Start()
			}
		}
		if outcomes(got) != "replied/yes down/no not_attempted/no not_attempted/no" || !got[3].Extra || got[3].Name != "node-4" {
			t.Fatalf("results: %+v", got)
		}
		wantWords(t, "the reason", got[2].Reason, "failed on node-2")
	})
}

func TestTheCommandMakesRollingCalls(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		serveReload(w)
		for command, want := range map[string]struct {
			code int
			text string
		}{
			"--batch 1 --pause 20s":         {0, "3 of 3 replied"},
			"--batch 1 --pause 20s -o json": {0, `"replied": 3`},
			"node-2 --batch 34%":            {3, "node-3 not_attempted no not_sent 2s the rolling call has stopped"},
			"--batch 0":                     {2, "rolling.batch"},
			"--batch 101%":                  {2, "rolling.batch"},
			"--batch=":                      {2, "rolling.batch"},
			"--batch 1 --pause -1s":         {2, "rolling.pause"},
			"--batch 1 --min-replies 1":     {2, "exclude each other"},
			"--pause 1s":                    {2, "need --batch"},
		} {
			if said, code := w.run(w.Node(1), "multicall reload "+command); code != want.code || !strings.Contains(oneLine(said), want.text) {
				t.Errorf("%s: exit code %d, want %+v: %s", command, code, want, said)
			}
		}
	})
}
