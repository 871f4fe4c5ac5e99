package main

import "fmt"

// A goal is a limit for a figure of Starling, or for its ratio to another system.
type goal struct {
	nodes    int
	workload string
	to       string // the other system; empty for the figure itself
	limit    float64
	atLeast  bool // a higher value is better
}

var goals = []goal{
	{3, latency, "floor", 2.0, false},
	{3, latency, "Erlang", 1.8, false},
	{3, rate, "Erlang", 0.9, true},
	{10, latency, "floor", 2.0, false},
	{10, latency, "Erlang", 1.5, false},
	{10, rate, "Erlang", 1.2, true},
	{32, latency, "floor", 2.5, false},
	{32, latency, "Erlang", 1.7, false},
	{32, rate, "Erlang", 1.2, true},
	{10, broadcast, "", 20_000, true},
	{10, everywhere, "dskit", 1.0 / 20, false},
	{64, everywhere, "dskit", 1.0 / 10, false},
}

var descriptions = map[string]string{
	latency:    "time of a call, 1 caller (p50)",
	rate:       fmt.Sprintf("calls/s, %d callers", manyCallers),
	broadcast:  "broadcasts/s, 1 publisher",
	forwarded:  "time of a call to an HTTP endpoint on each node, 1 caller (p50)",
	everywhere: "time until all nodes have an entry (p50)",
}

// verdict returns whether a figure reaches the goal. If not, it returns by how many percent of the limit it misses it.
func (g goal) verdict(v float64) string {
	miss := 100 * (v/g.limit - 1)
	if g.atLeast {
		miss = -miss
	}
	if miss <= 0 {
		return met
	}
	return fmt.Sprintf("MISSED by %.1f %%", miss)
}

const met = "MET"

// verdicts returns one table row for each goal for which this run has figures, and one for lost messages.
func (r *Results) verdicts() [][]string {
	rows := [][]string{{"nodes", "goal", "limit", "measured", "quartiles", ""}}
	starling := r.Systems[0]
	for _, g := range goals {
		s := r.find(g.nodes, g.workload, starling)
		if s == nil {
			continue
		}
		what, measured := "Starling: "+descriptions[g.workload], s.spread()
		if g.to != "" {
			other := r.find(g.nodes, g.workload, g.to)
			if other == nil {
				continue
			}
			what, measured = fmt.Sprintf("Starling ÷ %s: %s", g.to, descriptions[g.workload]), s.to(other)
		}
		sign := "≤ "
		if g.atLeast {
			sign = "≥ "
		}
		rows = append(rows, []string{fmt.Sprint(g.nodes), what, sign + figure(g.limit), figure(measured.Median), measured.quartiles(), g.verdict(measured.Median)})
		if floor := r.find(g.nodes, g.workload, "floor"); floor != nil && g.workload == latency && g.to == "Erlang" {
			best := floor.to(r.find(g.nodes, g.workload, g.to))
			rows = append(rows, []string{fmt.Sprint(g.nodes), "for comparison: floor ÷ Erlang", "", figure(best.Median), best.quartiles(), ""})
		}
	}
	for _, s := range append(r.ordered(broadcast), r.ordered(everywhere)...) {
		if s.System == starling {
			verdict := met
			if s.Lost > 0 {
				verdict = "MISSED"
			}
			rows = append(rows, []string{fmt.Sprint(s.Nodes), "Starling: lost " + map[string]string{broadcast: "messages", everywhere: "entries"}[s.Workload], "0", fmt.Sprintf("%d of %d", s.Lost, s.Asked), "", verdict})
		}
	}
	return append(rows, r.forwardedVerdicts()...)
}
