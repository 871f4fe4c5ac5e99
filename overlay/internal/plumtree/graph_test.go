package plumtree

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func (c *cluster) line() {
	for i := range len(c.nodes) - 1 {
		c.connect(i, i+1)
	}
}

func (c *cluster) ring() {
	c.line()
	c.connect(len(c.nodes)-1, 0)
}

// regular connects the nodes by a random graph in which each node has k links.
func (c *cluster) regular(k int) {
	n := len(c.nodes)
	for {
		var ends []int
		for i := range n {
			for range k {
				ends = append(ends, i)
			}
		}
		var pairs [][2]int
		seen := map[[2]int]bool{}
		c.rng.Shuffle(len(ends), func(i, j int) { ends[i], ends[j] = ends[j], ends[i] })
		bad := 0
		for len(ends) >= 2 && bad < 1000 {
			i := 1 + c.rng.IntN(len(ends)-1)
			a, b := min(ends[0], ends[i]), max(ends[0], ends[i])
			if a == b || seen[[2]int{a, b}] {
				bad++
				c.rng.Shuffle(len(ends), func(i, j int) { ends[i], ends[j] = ends[j], ends[i] })
				continue
			}
			seen[[2]int{a, b}] = true
			pairs = append(pairs, [2]int{a, b})
			ends = slices.Delete(ends, i, i+1)[1:]
		}
		if len(ends) > 0 {
			continue
		}
		for _, p := range pairs {
			c.connect(p[0], p[1])
		}
		return
	}
}

// farthest returns the number of hops to the node that is farthest from i.
func (c *cluster) farthest(i int) int {
	dist := map[int]int{i: 0}
	for queue := []int{i}; len(queue) > 0; queue = queue[1:] {
		for _, l := range c.linksOf(queue[0]) {
			other := l.ends[0] + l.ends[1] - queue[0]
			if _, ok := dist[other]; !ok {
				dist[other] = dist[queue[0]] + 1
				queue = append(queue, other)
			}
		}
	}
	far := 0
	for _, d := range dist {
		far = max(far, d)
	}
	return far
}

func (c *cluster) linksOf(i int) []*link {
	var list []*link
	for id := protocol.LinkID(1); id <= c.last; id++ {
		if l := c.links[id]; l.up && (l.ends[0] == i || l.ends[1] == i) {
			list = append(list, l)
		}
	}
	return list
}

func (c *cluster) lastHop(id protocol.MsgID) int {
	far := 0
	for _, n := range c.nodes {
		far = max(far, int(n.got[id].hops))
	}
	return far
}

func TestRegularGraphs(t *testing.T) {
	c := newCluster(t, 1, 64, Default())
	c.regular(5)
	for i := range c.nodes {
		if len(c.linksOf(i)) != 5 {
			t.Fatalf("node %d has %d links, want 5", i, len(c.linksOf(i)))
		}
	}
	if far := c.farthest(0); far < 3 || far > 6 {
		t.Fatalf("the farthest node is %d hops away, want 3 to 6", far)
	}
}
