package loadtest

import (
	"context"
	"flag"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

var (
	sizes      = flag.String("sizes", "10", "numbers of nodes for TestWhatASidecarNeeds, with commas")
	measureFor = flag.Duration("measure", 2*time.Second, "duration of each measurement of TestWhatASidecarNeeds")
)

// idleMemoryMax is in MB. docs/operations.md promises less.
const idleMemoryMax = 64

// TestWhatASidecarNeeds measures sidecars without load, and while one application calls all nodes ten times per second. This
// prints the figures for three sizes:
//
//	go test ./tests/loadtest -run TestWhatASidecarNeeds -v -args -sizes 10,50,100 -measure 20s
func TestWhatASidecarNeeds(t *testing.T) {
	for size := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(size)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(size, func(t *testing.T) {
			seeds := clustertest.Seeds(t, 3)
			w := clustertest.New(t, localcluster.Options{Nodes: n, NoApps: true, Change: func(name string, s *localcluster.Settings) {
				seeds(name, s)
				s.ExtraYAML = clustertest.HTTP
			}})
			if err := w.Start(w.WaitContext(10 * time.Second)); err != nil {
				t.Fatal(err)
			}
			for _, b := range w.Nodes() {
				w.Serve(b, localcluster.EchoMethod, clustertest.Echo)
			}
			began := time.Now()
			for _, b := range w.Nodes() {
				if p, err := b.Client().AwaitPeers(w.WaitContext(10*time.Second), n); err != nil || !p.Satisfied {
					t.Fatalf("%s: %+v, %v", b.Name, p, err)
				}
			}
			w.LogDuration("every node knows all others", began, 10*time.Second)
			<-time.After(*measureFor) // the nodes choose their peers
			others := w.Nodes()[1:min(n, 11)]
			if memory := measure(t, w, "idle", others); memory > idleMemoryMax {
				t.Errorf("an idle sidecar needs %.0f MB", memory)
			}

			ctx, stop := context.WithCancel(t.Context())
			var calls sync.WaitGroup
			defer calls.Wait()
			defer stop()
			calls.Go(func() {
				ticks := time.NewTicker(100 * time.Millisecond)
				defer ticks.Stop()
				for ctx.Err() == nil {
					_, _ = w.Node(1).Client().Multicall(ctx, localcluster.EchoMethod, client.Text("hello")) // other tests check the results
					<-ticks.C
				}
			})
			measure(t, w, "called 10 times per second", others)
			measure(t, w, "calls all nodes 10 times per second", w.Nodes()[:1])
		})
	}
}

// measure logs the mean needs of some sidecars as a row of a table, and returns their memory in MB.
func measure(t *testing.T, w *clustertest.Cluster, what string, nodes []*localcluster.Node) (memory float64) {
	t.Helper()
	read := func() map[string]float64 {
		mean := map[string]float64{}
		for _, b := range nodes {
			for name, value := range w.Metrics(b) {
				mean[name] += value / float64(len(nodes))
			}
		}
		return mean
	}
	before, began := read(), time.Now()
	<-time.After(*measureFor)
	after, took := read(), time.Since(began).Seconds()
	rate := func(name string) float64 { return (after[name] - before[name]) / took }
	memory = after["process_resident_memory_bytes"] / 1e6
	t.Logf("| %d | %s | %.0f MB | %.2f %% | %.0f | %.1f kB/s |", len(w.Nodes()), what, memory, 100*rate("process_cpu_seconds_total"),
		after["process_open_fds"], (rate(`starling_overlay_bytes_total{direction="in"}`)+rate(`starling_overlay_bytes_total{direction="out"}`))/1e3)
	return memory
}
