package figures

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
)

// crash repeats figure 2 of the HyParView paper: a share of the nodes crashes, and the others broadcast before and after the
// repair of their views. The paper has 1,000 broadcasts before the repair.
func crash(percent int) func(*testing.T, int) []row {
	paper := map[int]string{50: "100", 80: "100", 90: "99.8", 95: "91"}[percent]
	goal := map[int]float64{50: 99, 80: 99, 90: 98.8, 95: 90}[percent]
	return func(t *testing.T, n int) []row {
		c := newDeepCluster(t, n)
		c.Run(20 * time.Second)
		each(c.share(percent), c.Crash)
		first := c.publish(50, 200*time.Millisecond, c.random)
		c.Run(18 * time.Second)
		later := c.publish(20, 200*time.Millisecond, c.random)
		c.mustBeValid()
		what := fmt.Sprintf("HyParView figure 2: %d %% crash", percent)
		return []row{
			{what: what + ", broadcasts at once: reached, %", paper: paper, goal: atLeast(goal), got: first.reached, why: "one isolated node among so few is more than one percent"},
			{what: what + ", broadcasts 30 s later: reached, %", goal: atLeast(100), got: later.reached},
		}
	}
}

// crashes repeats an experiment of the Plumtree paper: nodes crash before each of 100 broadcasts. The paper has 10 s between
// the broadcasts, this experiment 2 s.
func crashes(t *testing.T, n int) []row {
	c := newDeepCluster(t, n)
	c.Run(50 * time.Second)
	lowest, mean, hops := 100.0, 0.0, 0.0
	for range 100 {
		for range max(1, n/200) {
			c.Crash(c.random())
		}
		b := c.publish(1, 0, c.random)
		lowest, mean, hops = min(lowest, b.reached), mean+b.reached/100, hops+b.hops/100
	}
	c.mustBeValid()
	what := "Plumtree, 0.5 % crash before each of 100 broadcasts: "
	return []row{
		{what: what + "reached, mean, %", paper: "100", goal: atLeast(100), got: mean},
		{what: what + "reached, lowest, %", paper: "100", goal: atLeast(100), got: lowest},
		{what: what + "last hop", goal: atMost(14), got: hops},
	}
}

// partition measures the repair after a partition of one minute.
func partition(t *testing.T, n int) []row {
	c, _ := newCluster(t, n, nil)
	c.Run(15 * time.Second)
	half := c.share(50)
	c.Partition(half)
	c.Run(time.Minute)
	c.Heal(half)
	took := c.waitUntilSettled().Seconds()
	return []row{{what: "two halves are separated for 60 s: one cluster again after, s", goal: atMost(10), got: took}}
}

// replaced measures a restart of half of the nodes.
func replaced(t *testing.T, n int) []row {
	c, _ := newCluster(t, n, nil)
	c.Run(15 * time.Second)
	for _, v := range c.share(50) {
		c.Crash(v)
		c.start()
	}
	return []row{{what: "half of the nodes are replaced at once: one cluster again after, s", goal: atMost(60), got: c.waitUntilSettled().Seconds()}}
}

// pauses repeats the experiment of the Lifeguard paper: some nodes pause and continue again and again.
func pauses(t *testing.T, n int) []row {
	var rows []row
	for _, percent := range []int{1, 4, 16, 32} {
		c, _ := newCluster(t, n, nil)
		c.Run(10 * time.Second)
		o := c.observe(c.share(percent))
		for _, v := range o.faulty {
			pause := 16 * time.Millisecond << c.rng.IntN(12) // up to 32.8 s
			for at := time.Duration(0); at < 90*time.Second; at += 2 * pause {
				c.After(at, func() { c.Pause(v) })
				c.After(at+pause, func() { c.Resume(v) })
			}
		}
		o.run(90 * time.Second)
		rows = append(rows, row{what: fmt.Sprintf("Lifeguard: %d %% pause for 16 ms to 32 s: healthy nodes seen as down", percent), paper: "SWIM: many",
			goal: atMost(0), got: float64(o.wrong), why: "paused nodes accuse healthy ones"})
	}
	return rows
}

// flipFlop repeats an experiment of the Rapid paper: 1 % of the nodes receive nothing for 20 s, then everything for 20 s, and
// so on.
func flipFlop(t *testing.T, n int) []row {
	c, _ := newCluster(t, n, nil)
	c.Run(10 * time.Second)
	o := c.observe(c.share(1))
	for range 3 {
		o.cut(c.CutReceiving, 20*time.Second)
		o.run(20 * time.Second)
	}
	return o.rows("Rapid, nodes receive nothing for 3 times 20 s")
}

// loss repeats another experiment of the Rapid paper: 1 % of the nodes lose 80 % of the packets that they send. With TCP, this
// means that nothing arrives for 80 % of the time.
func loss(t *testing.T, n int) []row {
	c, _ := newCluster(t, n, nil)
	c.Run(10 * time.Second)
	o := c.observe(c.share(1))
	for range 20 {
		slice := 200*time.Millisecond + time.Duration(c.rng.Int64N(int64(1800*time.Millisecond)))
		o.cut(c.CutSending, 4*slice)
		o.run(slice)
	}
	return o.rows("Rapid, nodes lose 80 % of what they send")
}

// observer records how the healthy nodes see the faulty ones.
type observer struct {
	c       *cluster
	faulty  []*sim.Node
	healthy []*sim.Node
	isUp    map[[2]*sim.Node]bool // by healthy and faulty node
	changes map[[2]*sim.Node]int
	wrong   int // how often a healthy node saw another healthy one as down
}

func (c *cluster) observe(faulty []*sim.Node) *observer {
	o := &observer{c: c, faulty: faulty, isUp: map[[2]*sim.Node]bool{}, changes: map[[2]*sim.Node]int{}}
	for _, n := range c.Running() {
		if slices.Contains(faulty, n) {
			continue
		}
		o.healthy = append(o.healthy, n)
		for _, f := range faulty {
			o.isUp[[2]*sim.Node{n, f}] = true
		}
	}
	return o
}

// cut calls a function that cuts a node off for all faulty nodes, and ends this after a time.
func (o *observer) cut(cut func(*sim.Node) func(), d time.Duration) {
	var mend []func()
	for _, n := range o.faulty {
		mend = append(mend, cut(n))
	}
	o.run(d)
	for _, f := range mend {
		f()
	}
}

// run simulates the given time and checks the nodes five times per second.
func (o *observer) run(d time.Duration) {
	for until := o.c.Now() + d; o.c.Now() < until; {
		o.c.Run(min(200*time.Millisecond, until-o.c.Now()))
		for _, n := range o.healthy {
			for _, f := range o.faulty {
				pair := [2]*sim.Node{n, f}
				if isUp := o.c.SeesUp(n, f); isUp != o.isUp[pair] {
					o.isUp[pair] = isUp
					o.changes[pair]++
				}
			}
			for _, other := range o.healthy {
				if !o.c.SeesUp(n, other) {
					o.wrong++
				}
			}
		}
	}
	o.c.mustBeValid()
}

func (o *observer) rows(what string) []row {
	agree, most := 0, 0
	for _, f := range o.faulty {
		up := 0
		for _, n := range o.healthy {
			if o.isUp[[2]*sim.Node{n, f}] {
				up++
			}
			most = max(most, o.changes[[2]*sim.Node{n, f}])
		}
		agree += max(up, len(o.healthy)-up)
	}
	return []row{
		{what: what + ": healthy nodes seen as down", paper: "0", goal: atMost(0), got: float64(o.wrong), why: "faulty nodes accuse healthy ones"},
		{what: what + ": nodes that agree about the faulty ones at the end, %", paper: "100", goal: atLeast(100),
			got: 100 * float64(agree) / float64(len(o.faulty)*len(o.healthy)), why: "the state changes during the measurement"},
		{what: what + ": changes of state of one faulty node, at most", paper: "1", goal: atMost(1), got: float64(most),
			why: "a node that replies again is a member again at once; Rapid keeps it out"},
	}
}
