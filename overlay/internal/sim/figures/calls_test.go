package figures

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// result is the result of a call to all nodes.
type result struct {
	ms, messages float64
	verdicts     map[string]int
}

// call calls all nodes. The given nodes crash 2 ms after the beginning of the call.
func (c *cluster) call(failing []*sim.Node) result {
	types := []string{"call", "call_accepted", "call_duplicate", "echo", "orphan_results", "ask", "answer", "status_ask", "status_answer", "help", "helpless"}
	sent := func() (sum int) {
		for _, t := range types {
			sum += c.Report.Messages[t]
		}
		return sum
	}
	caller, before, began := c.random(), sent(), c.Now()
	for slices.Contains(failing, caller) {
		caller = c.random()
	}
	c.After(2*time.Millisecond, func() { each(failing, c.Crash) })
	call := caller.Ask(protocol.Selector{}, 2*time.Second, 32, 0)
	for !call.Done && caller.Living() && c.Now()-began < 3*time.Second {
		c.Run(100 * time.Microsecond)
	}
	return result{float64(c.Now()-began) / float64(time.Millisecond), float64(sent() - before), call.Verdicts()}
}

// calls measures calls to 10, 100 and n nodes.
func calls(t *testing.T, n int) []row {
	sizes := []int{10, 100}
	if n > 100 {
		sizes = append(sizes, n)
	}
	var rows []row
	for _, size := range sizes {
		c := newDeepCluster(t, size)
		c.Run(15 * time.Second)
		for _, r := range callsTo(c, float64(size)) {
			r.nodes = size
			rows = append(rows, r)
		}
	}
	return rows
}

// callsTo measures calls, also if nodes fail during the call or just before it.
func callsTo(c *cluster, n float64) []row {
	r := c.call(nil)
	rows := []row{
		{what: "call to all nodes: last result after, ms", goal: atMost(12), got: r.ms},
		{what: "call to all nodes: messages per node", goal: atMost(7), got: r.messages / n},
		{what: "call to all nodes: replied, %", goal: atLeast(100), got: 100 * float64(r.verdicts["replied"]) / n},
	}
	for _, percent := range []int{1, 5} {
		running, failing := len(c.Running()), c.share(percent)
		r := c.call(failing)
		what := fmt.Sprintf("%d %% of the nodes fail during a call", percent)
		rows = append(rows,
			row{what: what + ": last result after, ms", goal: atMost(2005), got: r.ms},
			row{what: what + ": replies of the other nodes, %", goal: atLeast(100), got: min(100, 100*float64(r.verdicts["replied"])/float64(running-len(failing)))})
		c.waitUntilSettled()
		c.Run(10 * time.Second)
	}
	for _, percent := range []int{2, 10, 30} {
		each(c.share(percent), c.PowerOff)
		running := len(c.Running())
		r := c.call(nil)
		what := fmt.Sprintf("%d %% of the nodes lose power just before a call", percent)
		rows = append(rows,
			row{what: what + ": last result after, ms", goal: atMost(2005), got: r.ms},
			row{what: what + ": replies of the other nodes, %", goal: atLeast(100), got: 100 * float64(r.verdicts["replied"]) / float64(running),
				why: "nodes behind several failed ones are reached too late for the timeout of 2 s"})
		c.waitUntilSettled()
		c.Run(10 * time.Second)
	}
	return rows
}

func each(nodes []*sim.Node, do func(*sim.Node)) {
	for _, n := range nodes {
		do(n)
	}
}
