package directory

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// faultyCluster returns a cluster after 90 seconds of random faults. All faults have ended, and
// stopped nodes are resumed.
func faultyCluster(t *testing.T, seed uint64) *cluster {
	t.Helper()
	size := 4 + int(seed%5)*5
	edges := mesh(size)
	if size > 6 {
		edges = regular(seed, size, 4)
	}
	cl := newCluster(t, seed, size, edges, nil)
	cl.floor = 3
	var log []string
	note := func(format string, args ...any) {
		log = append(log, fmt.Sprintf("%8v ", cl.now.Sub(cl.begin).Round(time.Millisecond))+fmt.Sprintf(format, args...))
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, line := range log {
				t.Log(line)
			}
		}
	})
	for cl.now.Sub(cl.begin) < 90*time.Second {
		cl.run(time.Duration(cl.rng.IntN(6000)) * time.Millisecond)
		cl.checkSums()
		n := cl.nodes[cl.rng.IntN(len(cl.nodes))]
		switch what := cl.rng.IntN(9); {
		case what == 0 && n.state == running && len(cl.nodes) < 2*size:
			note("restart %d as %d", n.i, len(cl.nodes))
			name := n.d.Self().Name
			cl.kill(n)
			cl.start(idOf(1000+len(cl.nodes)), name)
			cl.edges = append(cl.edges, [2]int{cl.rng.IntN(size), len(cl.nodes) - 1})
		case what == 1 && n.state == running:
			note("kill %d", n.i)
			cl.kill(n)
		case what == 2 && n.state == running && !n.d.leaving:
			note("leave %d", n.i)
			cl.leave(n)
		case what <= 4 && n.state == running:
			note("stop %d", n.i)
			cl.stop(n)
		case what <= 6 && n.state == stopped:
			note("resume %d", n.i)
			cl.resume(n)
		case what == 7:
			half := uint64(cl.rng.IntN(1 << 30))
			note("partition %x", half)
			cl.drop = func(a, b *node) bool { return half>>(a.i%30)&1 != half>>(b.i%30)&1 }
		case what == 8:
			note("end of the partition")
			cl.drop = never
		}
	}
	note("end of all faults")
	cl.drop = never
	for _, n := range cl.nodes {
		if n.state == stopped {
			cl.resume(n)
		}
	}
	return cl
}

// Set SEED to run one seed.
func TestAllNodesHaveEqualDirectoriesAfterRandomFaults(t *testing.T) {
	from, to := uint64(0), quick.Seeds(20)
	if s := os.Getenv("SEED"); s != "" {
		from, _ = strconv.ParseUint(s, 10, 64)
		to = from + 1
	}
	for seed := from; seed < to; seed++ {
		cl := faultyCluster(t, seed)
		cl.run(75 * time.Second) // a node without links declares others down only after a minute
		living := 0
		for _, n := range cl.nodes {
			if n.state == running {
				living++
			}
		}
		for _, n := range cl.nodes {
			if n.state == running && n.d.living != living {
				t.Errorf("seed %d: node %d knows %d living members, want %d", seed, n.i, n.d.living, living)
			}
			up := map[string]int{}
			for _, c := range n.changes { // D11
				name := c.Member.Entry.Name
				switch c.Kind {
				case protocol.ChangeUp:
					up[name]++
				case protocol.ChangeDown, protocol.ChangeLeft:
					up[name]--
				}
				if up[name] < 0 || up[name] > 1 {
					t.Fatalf("seed %d: node %d reported %s up %d times", seed, n.i, name, up[name])
				}
			}
		}
		if !equal(cl.nodes...) {
			t.Errorf("seed %d: the directories differ", seed)
		}
		cl.checkSums()
		if t.Failed() {
			t.Fatalf("run this seed again with SEED=%d", seed)
		}
	}
}
