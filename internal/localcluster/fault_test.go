package localcluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/rpc/client"
)

// Calls still succeed with each of these faults, and the node shows them until they end.
func TestInjectedFaultsAreVisibleUntilTheyEnd(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, Faults: true, Change: func(name string, s *localcluster.Settings) {
		s.ExtraYAML = clustertest.HTTP + "zone: " + map[string]string{"node-1": "a", "node-2": "a", "node-3": "b"}[name]
	}})
	b := w.Node(1)
	run := func(args ...string) string {
		said, _ := w.Run(append(args, "--socket", b.Socket())...) // the admin socket is next to it
		return said
	}
	fault(t, w, b, "delay", "node-2,node-3", "50ms", "--direction", "out")
	fault(t, w, b, "loss", "zone=b", "1%")
	fault(t, w, b, "bandwidth", "*", "512KiB", "--direction", "in")
	began := time.Now()
	w.WantVerdicts(w.Multicall(b, client.Timeout(clustertest.HangTimeout)), nil)
	if took := time.Since(began); took < 50*time.Millisecond {
		t.Errorf("a call took %v with a delay of 50 ms", took)
	}
	shown := []string{"delay node-2 50ms --direction out (ends in ", "delay node-3 50ms", "loss node-3 1%", "and 1 more"}
	wantWords(t, "fault list", run("fault", "list"), "bandwidth  *       512KiB  in", "delay      node-2  50ms    out", "loss       node-3  1%      both")
	w.Await("check and status show the faults", 2*time.Second, func() error {
		for _, command := range []string{"check", "status"} {
			said := run(command)
			for _, words := range shown {
				if !strings.Contains(said, words) {
					return fmt.Errorf("%s does not show %q: %s", command, words, said)
				}
			}
		}
		return nil
	})
	series := func(labels string) float64 { return w.Metrics(b)["starling_faults{"+labels+"}"] }
	if n := series(`direction="out",kind="delay"`); n != 2 {
		t.Errorf("the metric has %v faults of the kind delay, want 2", n)
	}
	wantWords(t, "clear one peer", run("fault", "clear", "zone=b"), "faults removed: 2")
	wantWords(t, "clear", run("fault", "clear"), "faults removed: 2")
	if n := series(`direction="out",kind="delay"`); n != 0 {
		t.Errorf("after the faults have ended, the metric is %v", n)
	}
	w.Await("check finds no fault", 2*time.Second, func() error {
		if said := run("check"); strings.Contains(said, "injected") {
			return fmt.Errorf("it prints %s", said)
		}
		return nil
	})
}
