package history

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

var (
	seeds  = flag.Uint64("seeds", 3, "the number of random runs")
	from   = flag.Uint64("from", 2, "the first seed")
	only   = flag.String("faults", "", "the kinds of faults, separated by commas; by default all")
	output = flag.String("output", "", "a directory for the whole history and the logs of each run that fails")
)

// chartBudget is what a sidecar with the chart's 128 MiB has for requests, replies and queues.
const chartBudget = 91 << 20

// virtual is a Cluster in virtual time.
type virtual struct {
	*nodetest.Cluster

	listed map[string]*nodetest.Node
}

func newVirtual(t *testing.T, seed uint64) virtual {
	return virtual{listed: map[string]*nodetest.Node{}, Cluster: nodetest.New(t, nodetest.Options{
		Seed: seed, NoApps: true, Budget: chartBudget,
		Config: "forward: [{method: " + ForwardedMethod + ", url: 'http://127.0.0.1:8080/'}]",
		ConfigOf: func(n *nodetest.Node) string {
			return fmt.Sprintf("discovery: {sources: [{kind: file, path: %s/contacts, format: list, refresh: 2s, complete: true}]}", n.Dir())
		},
	})}
}

func (v virtual) Add(name, replaced string, h http.Handler) {
	delete(v.listed, replaced)
	v.listed[name] = v.Cluster.Add(name)
	v.listed[name].ServeHTTP(8080, h)
	var contacts strings.Builder
	for _, n := range v.listed {
		fmt.Fprintln(&contacts, n.Address())
	}
	for _, n := range v.listed {
		n.WriteFile("contacts", contacts.String())
	}
}

func (v virtual) Stop(names ...string) {
	for _, name := range names {
		v.listed[name].Terminate()
	}
	for _, name := range names {
		v.listed[name].Stop()
	}
}

func (v virtual) Socket(name string) Socket { return Socket{v.listed[name].Socket(), v.Context()} }

func (v virtual) Connect(name string) *client.Client { return v.listed[name].Client().Client }
func (v virtual) Start(name string)                  { v.listed[name].Start() }
func (v virtual) Kill(name string)                   { v.listed[name].Kill() }
func (v virtual) Pause(name string)                  { v.listed[name].Pause() }
func (v virtual) Resume(name string)                 { v.listed[name].Resume() }
func (v virtual) Cut(a, b string)                    { v.Cluster.Cut(v.listed[a], v.listed[b]) }
func (v virtual) Delay(a, b string, d time.Duration) { v.Cluster.Delay(v.listed[a], v.listed[b], d) }

// check runs a plan, and fails the test if the history has a violation.
func (v virtual) check(t *testing.T, p Plan) History {
	t.Helper()
	h := Run(t, v, p)
	if violations := h.Check(); len(violations) > 0 || t.Failed() {
		t.Errorf("seed %d, %d nodes, %v:\n%s", p.Seed, p.Nodes, p.Faults, h.Explain(violations))
	}
	if t.Failed() && *output != "" {
		var all strings.Builder
		for _, e := range h.Events {
			fmt.Fprintln(&all, e)
		}
		for _, n := range v.Nodes() {
			fmt.Fprintf(&all, "log of %s:\n%s", n.Name, n.Log())
		}
		if err := os.WriteFile(filepath.Join(*output, fmt.Sprint(p.Seed, ".txt")), []byte(all.String()), 0o600); err != nil {
			t.Error(err)
		}
	}
	return h
}

func TestPromisesHoldUnderRandomFaults(t *testing.T) {
	quick.SkipHeavy(t)
	kinds := append(slices.Clip(Faults), Overload, Crowd)
	if *only != "" {
		kinds = nil
		for kind := range strings.SplitSeq(*only, ",") {
			kinds = append(kinds, Fault(kind))
		}
	}
	for seed := *from; seed < *from+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newVirtual(t, seed).check(t, RandomPlan(seed, 4, kinds)) })
		})
	}
}

// In these runs, the majority is missing for a moment, while the leader needs seconds to stop.
func TestAShortLossOfTheMajorityBringsNoSecondLeader(t *testing.T) {
	quick.SkipHeavy(t)
	for seed, p := range map[uint64]Plan{
		32:  {Nodes: 4, Faults: []Fault{StopTwo, StopTwo}},
		244: {Nodes: 3, Faults: []Fault{KillReplace}},
	} {
		p.Seed = seed
		synctest.Test(t, func(t *testing.T) { newVirtual(t, seed).check(t, p) })
	}
}

func TestOrderlyStopsLoseNothingSilently(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		seed := nodetest.Seed(t)
		faults := []Fault{Stop, Stop, StopReplace, StopTwo, Stop}
		h := newVirtual(t, seed).check(t, Plan{Seed: seed, Nodes: 3, Faults: faults})
		if !slices.ContainsFunc(h.Of(Worked), func(e Event) bool { return e.N > 0 }) {
			t.Error("no worker has missed a cast, so the run shows nothing")
		}
	})
}

func TestLastingOverloadLosesNothing(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		seed := nodetest.Seed(t)
		newVirtual(t, seed).check(t, Plan{Seed: seed, Nodes: 3, Faults: []Fault{Overload, Crowd}, Workers: 64})
	})
}

// With -short, there are fewer rollouts.
func TestFiveNodesAreReplacedTwentyTimes(t *testing.T) {
	quick.SkipHeavy(t)
	const writerSize = 48 // for each process that has written a setting, see docs/reference/state.md
	const noise = 768     // names get longer, and not each node has added to each counter; 5 more counts in each would be 1,280
	rollouts := 20
	if testing.Short() {
		rollouts = 4
	}
	synctest.Test(t, func(t *testing.T) {
		seed := nodetest.Seed(t)
		v, began := newVirtual(t, seed), time.Now()
		var sizes []int
		var times []time.Duration
		faults := slices.Repeat([]Fault{Rollout}, rollouts)
		h := v.check(t, Plan{Seed: seed, Nodes: 5, Faults: faults, Growth: 30, FixedKeys: true, AfterFault: func() {
			v.Sleep(10 * time.Second) // until the entries of the nodes that left are dropped
			all := v.Nodes()
			sizes, times = append(sizes, int(all[len(all)-1].Metrics()["starling_state_bytes"])), append(times, time.Since(began))
		}})
		t.Logf("%d events; bytes of state after each rollout: %v", len(h.Events), sizes)
		if recent := 8 * 15 * writerSize; sizes[rollouts-1] > sizes[1]+recent { // 8 settings, with the writers of up to 3 rollouts
			t.Error("the settings grow")
		}
		for i := range sizes {
			writers := map[string]bool{}
			for _, w := range h.Of(Put) {
				if w.Outcome == OK && w.End <= times[i] {
					writers[w.Key+" "+w.Node] = true
				}
			}
			sizes[i] -= writerSize * len(writers)
		}
		t.Logf("without the writers of settings: %v", sizes)
		if early, late := sizes[1], sizes[rollouts-1]; early <= 0 || late > early+noise {
			t.Error("the state grows")
		}
	})
}
