package figures

import (
	"flag"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/internal/sim"
)

var (
	nodes  = flag.Int("nodes", 64, "number of nodes in most experiments")
	large  = flag.Int("large", 300, "number of nodes in the experiments of the HyParView and Plumtree papers")
	only   = flag.String("only", "", "only these experiments, with commas; empty: all, or basic with -short")
	update = flag.Bool("update", false, "write the figures into the committed report")
)

var experiments = []struct {
	name    string
	isLarge bool
	run     func(*testing.T, int) []row
}{
	{"basic", false, basic}, {"partition", false, partition}, {"replaced", false, replaced}, {"pauses", false, pauses},
	{"flipflop", false, flipFlop}, {"loss", false, loss}, {"slowlinks", false, slowLinks}, {"calls", true, calls},
	{"tree", true, tree}, {"crash50", true, crash(50)}, {"crash80", true, crash(80)}, {"crash90", true, crash(90)},
	{"crash95", true, crash(95)}, {"crashes", true, crashes},
	{"distances", false, distances}, {"partial", false, partialPartitions},
	{"regions", true, regions(defaultPeers)}, {"regions12", true, regions(12)},
}

// TestFiguresMeetTheirGoals runs the experiments and prints the figures.
func TestFiguresMeetTheirGoals(t *testing.T) {
	if testing.Short() && *only == "" {
		*only = "basic"
	}
	var rows []row
	for _, e := range experiments {
		if *only != "" && !slices.Contains(strings.Split(*only, ","), e.name) {
			continue
		}
		size := *nodes
		if e.isLarge {
			size = *large
		}
		for _, r := range e.run(t, size) {
			if r.nodes == 0 {
				r.nodes = size
			}
			rows = append(rows, r)
			fmt.Println(r.String())
		}
	}
	compare(t, rows, *only == "", *update)
}

// basic measures how fast a cluster forms and notices failures.
func basic(t *testing.T, n int) []row {
	c, formed := newCluster(t, n, nil)
	c.Run(30 * time.Second)
	idle := c.idleMessages(20 * time.Second)
	killed := c.random()
	c.Crash(killed)
	killedAfter := c.waitUntilDown(killed)
	paused := c.random()
	c.Pause(paused)
	pausedAfter := c.waitUntilDown(paused)
	return []row{
		{what: "all nodes start within 5 s: one cluster after, s", paper: "Rapid: 2x memberlist", goal: atMost(10), got: formed.Seconds()},
		{what: "idle cluster: messages per second and node", goal: atMost(15), got: idle},
		{what: "killed node: all nodes notice after, s", paper: "serf: 10.3 at 64", goal: atMost(1.5), got: killedAfter},
		{what: "paused node: all nodes notice after, s", paper: "SWIM: 12-72", goal: atMost(6), got: pausedAfter},
	}
}

// idleMessages lets time pass, and returns the messages per second and node.
func (c *cluster) idleMessages(during time.Duration) float64 {
	messages := func() (sum float64) {
		for _, count := range c.Report.Messages { // any order: a sum
			sum += float64(count)
		}
		return sum
	}
	before := messages()
	c.Run(during)
	return (messages() - before) / during.Seconds() / float64(len(c.Nodes))
}

// waitUntilDown returns the number of seconds until all nodes see a node as down.
func (c *cluster) waitUntilDown(victim *sim.Node) float64 {
	c.t.Helper()
	took, _ := c.Until(time.Minute, func() bool {
		return !slices.ContainsFunc(c.Running(), func(n *sim.Node) bool { return n != victim && c.SeesUp(n, victim) })
	})
	c.mustBeValid()
	return took.Seconds()
}

// tree measures the active views as in table 1 of the HyParView paper, and the broadcast tree as in the Plumtree paper.
func tree(t *testing.T, n int) []row {
	c := newDeepCluster(t, n)
	c.Run(100 * time.Second) // 10 cycles of the papers
	g := c.Graph().Shape()
	sparse := math.Ceil(10_000/float64(n)) / 1000 // as in the paper: the clustering of a random graph falls with 1/n
	rows := []row{
		{what: "HyParView table 1: mean shortest path", paper: "6.385 at 10,000", goal: atMost(6.45), got: g.Path},
		{what: "HyParView table 1: longest shortest path", paper: "9.0 at 10,000", goal: atMost(9), got: g.Longest},
		{
			what: "HyParView table 1: clustering", paper: "0.00092 at 10,000", goal: atMost(sparse), got: g.Clustering,
			why: "a few triangles decide: the goal allows about 33 in the whole graph",
		},
		{what: "HyParView table 1: mean degree", paper: "5 for nearly all", goal: atLeast(4.9), got: g.Degree},
	}
	sender := c.random()
	one := func() *sim.Node { return sender }
	first := c.publish(1, 0, one)
	c.publish(30, 500*time.Millisecond, one)
	single := c.publish(20, 500*time.Millisecond, one)
	c.publish(60, 500*time.Millisecond, c.random)
	many := c.publish(30, 500*time.Millisecond, c.random)
	c.mustBeValid()
	return append(rows, []row{
		{what: "Plumtree, first broadcast: redundancy", paper: "3", goal: atMost(3.3), got: first.redundancy()},
		{what: "Plumtree, one sender: redundancy", paper: "0", goal: atMost(0.02), got: single.redundancy()},
		{what: "Plumtree, one sender: control messages per node", paper: "3", goal: atMost(3), got: single.control},
		{
			what: "Plumtree, one sender: last hop", paper: "8-10 at 10,000",
			goal: atMost(math.Ceil(1.2 * g.Longest)), got: single.hops,
		},
		{what: "Plumtree, one sender: reached, %", paper: "100", goal: atLeast(100), got: single.reached},
		{what: "Plumtree, many senders: redundancy", goal: atMost(3.3), got: many.redundancy()},
		{what: "Plumtree, many senders: last hop", paper: "17-18 at 10,000", goal: atMost(14), got: many.hops},
		{what: "Plumtree, many senders: reached, %", paper: "100", goal: atLeast(100), got: many.reached},
	}...)
}

// slowLinks repeats the test of iroh-gossip's simulator, with 100 nodes and a latency of 10 to 50 ms.
func slowLinks(t *testing.T, _ int) []row {
	c, _ := newCluster(t, 100, func(cfg *sim.Config) { cfg.Latency, cfg.Jitter = 10*time.Millisecond, 40*time.Millisecond })
	c.Run(30 * time.Second)
	sender := c.random()
	one := func() *sim.Node { return sender }
	c.publish(20, time.Second, one)
	single := c.publish(20, time.Second, one)
	many := c.publish(20, time.Second, c.random)
	all := c.Running()
	burst := c.publish(len(all), 0, func() *sim.Node {
		next := all[0]
		all = all[1:]
		return next
	})
	c.mustBeValid()
	rows := []row{
		{what: "one sender: last hop", paper: "< 15", goal: atMost(14.9), got: single.hops},
		{what: "one sender: redundancy", paper: "< 0.2", goal: atMost(0.19), got: single.redundancy()},
		{what: "many senders: last hop", paper: "< 18", goal: atMost(17.9), got: many.hops},
		{what: "many senders: redundancy", paper: "< 1", goal: atMost(0.99), got: many.redundancy(),
			why: "each sender has its own tree, which its first broadcast builds; most of these senders send only once"},
		{what: "all nodes send at once: last hop", paper: "< 30", goal: atMost(29.9), got: burst.hops},
		{what: "reached, %", paper: "100", goal: atLeast(100), got: min(single.reached, many.reached, burst.reached)},
	}
	for i := range rows {
		rows[i].nodes, rows[i].what = 100, "limits of iroh-gossip, "+rows[i].what
	}
	return rows
}
