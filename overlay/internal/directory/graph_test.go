package directory

import (
	"math/rand/v2"
	"slices"
)

// regular returns the edges of a random graph in which each of n nodes has k edges.
func regular(seed uint64, n, k int) [][2]int {
	rng := rand.New(rand.NewPCG(seed, 11))
	for {
		if edges, ok := tryRegular(rng, n, k); ok {
			return edges
		}
	}
}

// tryRegular connects random pairs of nodes. It can end with nodes that cannot be connected any more.
func tryRegular(rng *rand.Rand, n, k int) ([][2]int, bool) {
	var open []int // each node once for each edge that it needs
	for i := range n {
		for range k {
			open = append(open, i)
		}
	}
	have := map[[2]int]bool{}
	var edges [][2]int
	for len(open) > 0 {
		found := false
		for range 100 {
			i, j := rng.IntN(len(open)), rng.IntN(len(open))
			edge := [2]int{min(open[i], open[j]), max(open[i], open[j])}
			if edge[0] == edge[1] || have[edge] {
				continue
			}
			have[edge] = true
			edges = append(edges, edge)
			open = slices.Delete(open, max(i, j), max(i, j)+1)
			open = slices.Delete(open, min(i, j), min(i, j)+1)
			found = true
			break
		}
		if !found {
			return nil, false
		}
	}
	return edges, true
}

// mesh returns the edges between all pairs of n nodes.
func mesh(n int) [][2]int {
	var edges [][2]int
	for i := range n {
		for j := i + 1; j < n; j++ {
			edges = append(edges, [2]int{i, j})
		}
	}
	return edges
}
