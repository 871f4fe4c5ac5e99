package main

import (
	"fmt"
	"os/exec"
)

// forwarded is the name of a suite and of its only workload: the median time of a call whose handlers are HTTP endpoints.
const forwarded = "forwarded"

// The systems that a forwarded call is compared with.
const (
	plainCall = "plain multicall"
	httpLoop  = "HTTP loop"
)

// httpPort is the port of the applications' HTTP servers.
const httpPort = 18080

// besideForwarded returns the other systems of the suite.
func (b *build) besideForwarded() []*system {
	return []*system{{name: plainCall, start: b.starling(calls)}, {name: httpLoop, start: b.loop}}
}

// loop starts applications without sidecars. The first one sends a request to each.
func (b *build) loop(l *lab, hosts []string) ([]node, error) {
	addresses := withPort(hosts, httpPort)
	return each(hosts, func(i int) (n node, err error) {
		arguments := append([]string{"loop", addresses[i]}, addresses...)
		n.app, err = l.startApplication(fmt.Sprintf("loop-%d-%d", len(hosts), i), exec.Command(b.app, arguments...)) //nolint:noctx // the lab ends it
		return n, err
	})
}

// forwardedVerdicts compares a forwarded call with the sum of its two parts. The goal is for 10 nodes.
func (r *Results) forwardedVerdicts() (rows [][]string) {
	g := goal{nodes: 10, limit: 1}
	s, plain, loop := r.find(g.nodes, forwarded, r.Systems[0]), r.find(g.nodes, forwarded, plainCall), r.find(g.nodes, forwarded, httpLoop)
	if s == nil || plain == nil || loop == nil {
		return nil
	}
	sum := &Series{Values: map[int]float64{}}
	for round, v := range plain.Values {
		sum.Values[round] = v + loop.Values[round]
	}
	ratio := s.to(sum)
	what := fmt.Sprintf("forwarded multicall ÷ (%s + %s)", plainCall, httpLoop)
	return [][]string{{fmt.Sprint(g.nodes), what, "≤ " + figure(g.limit), figure(ratio.Median), ratio.quartiles(), g.verdict(ratio.Median)}}
}
