package faults

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Plan selects a simulation.
type Plan struct {
	Seed   uint64
	Nodes  int   // 0: random
	Only   []int // the numbers of the faults that happen, from 0 in the order of time; nil: all
	Safety bool  // the faults do not end, and there is no recovery
}

// String returns the plan as flags of TestSwarm.
func (p Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "-seed %d", p.Seed)
	if p.Nodes > 0 {
		fmt.Fprintf(&b, " -nodes %d", p.Nodes)
	}
	if p.Safety {
		b.WriteString(" -safety")
	}
	if p.Only != nil {
		words := []string{}
		for _, n := range p.Only {
			words = append(words, strconv.Itoa(n))
		}
		if len(words) == 0 {
			words = append(words, "none")
		}
		fmt.Fprintf(&b, " -only %s", strings.Join(words, ","))
	}
	return b.String()
}

// ParseOnly parses the value of the flag -only: numbers with commas, nothing for all faults, or "none".
func ParseOnly(text string) ([]int, error) {
	switch text {
	case "":
		return nil, nil
	case "none":
		return []int{}, nil
	}
	var only []int
	for word := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(word)
		if err != nil {
			return nil, fmt.Errorf("the numbers of faults %q: %w", text, err)
		}
		only = append(only, n)
	}
	return only, nil
}

// Shrink returns a smaller plan that fails too. It first tries fewer nodes, then fewer faults (delta debugging: Zeller, 2002).
// fails runs a plan, and returns whether it fails in the same way and which faults it had. It is called at most runs times.
func Shrink(p Plan, nodes, runs int, fails func(Plan) (bool, []int)) Plan {
	try := func(q Plan) (bool, []int) {
		if runs--; runs < 0 {
			return false, nil
		}
		return fails(q)
	}
	bad, happened := try(p)
	if !bad {
		return p
	}
	for _, n := range []int{3, 4, 6, 8, 12, 16, 24, 32, 48, 64} {
		q := Plan{Seed: p.Seed, Nodes: n, Safety: p.Safety}
		if n >= nodes {
			break
		}
		if bad, all := try(q); bad {
			p, happened = q, all
			break
		}
	}
	keep := slices.Clone(happened)
	for pieces := 2; len(keep) > 0 && runs > 0; {
		size := (len(keep) + pieces - 1) / pieces
		less := false
		for from := 0; from < len(keep); from += size {
			q := p
			q.Only = slices.Concat(keep[:from:from], keep[min(len(keep), from+size):])
			if q.Only == nil {
				q.Only = []int{}
			}
			if bad, _ := try(q); bad {
				p, keep, less = q, q.Only, true
				pieces = max(2, pieces-1)
				break
			}
		}
		if !less {
			if size == 1 {
				break
			}
			pieces = min(2*pieces, len(keep))
		}
	}
	return p
}
