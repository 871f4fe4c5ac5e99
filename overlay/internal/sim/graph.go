package sim

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Graph lists the peers of each node by their indexes.
type Graph [][]int

// Graph returns the active views of the running nodes, in the order of their starts.
func (w *World) Graph() Graph {
	nodes := w.Running()
	index := map[peer.ID]int{}
	for i, n := range nodes {
		index[n.ID] = i
	}
	g := make(Graph, len(nodes))
	for i, n := range nodes {
		for _, id := range n.core.Active() {
			if j, ok := index[id]; ok {
				g[i] = append(g[i], j)
			}
		}
	}
	return g
}

// Shape describes a connected graph, as table 1 of the HyParView paper does. All fields but Longest are means.
type Shape struct {
	Degree     float64 // the links of a node
	Path       float64 // the hops between two nodes
	Farthest   float64 // the hops from a node to the one that is farthest from it
	Longest    float64 // the most hops between any two nodes
	Clustering float64 // the share of pairs among a node's peers that are linked
}

// Shape measures the graph.
func (g Graph) Shape() Shape {
	var s Shape
	n := float64(len(g))
	for from, peers := range g {
		hops := g.hopsFrom(from)
		for _, h := range hops {
			s.Path += float64(h) / n / (n - 1)
		}
		farthest := float64(slices.Max(hops))
		s.Farthest += farthest / n
		s.Longest = max(s.Longest, farthest)
		s.Degree += float64(len(peers)) / n
		pairs := float64(len(peers) * (len(peers) - 1) / 2)
		for i, a := range peers {
			for _, b := range peers[:i] {
				if slices.Contains(g[a], b) {
					s.Clustering += 1 / pairs / n
				}
			}
		}
	}
	return s
}

// hopsFrom returns the distance from one node to each node.
func (g Graph) hopsFrom(from int) []int {
	hops := make([]int, len(g))
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		for _, to := range g[queue[0]] {
			if to != from && hops[to] == 0 {
				hops[to] = hops[queue[0]] + 1
				queue = append(queue, to)
			}
		}
	}
	return hops
}
