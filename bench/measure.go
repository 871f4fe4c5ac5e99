package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

const (
	manyCallers = 16
	slowRounds  = 8   // slow systems are measured in every eighth round
	firstBurst  = 100 // messages of the first broadcast measurement; later ones take about as long as the other workloads
)

// measure runs all systems with each number of nodes.
func measure(ctx context.Context, o options, systems []*system, l *lab) (*Results, error) {
	r, entries := newResults(ctx, o, systems), slices.Contains(o.workloads, state)
	for _, size := range o.sizes {
		for _, s := range systems {
			say("%d nodes: starting %s", size, s.name)
			if err := s.run(l, size, entries); err != nil {
				return nil, fmt.Errorf("start %d nodes of %s: %w", size, s.name, err)
			}
		}
		var err error
		if entries {
			pause(ctx, settle)
		} else if o.idle > 0 && size == slices.Max(o.sizes) {
			say("%d nodes: idle for %v", size, o.idle)
			if r.Idle, err = idle(ctx, systems, o.idle); err != nil {
				return nil, err
			}
		}
		say("%d nodes: %d rounds", size, o.rounds)
		if err := r.rounds(ctx, o, systems, size); err != nil {
			return nil, err
		}
		if entries {
			say("%d nodes: traffic and memory", size)
			if err := r.costs(ctx, systems); err != nil {
				return nil, err
			}
		}
		l.killAll()
	}
	r.LoadAfter = loadAverage()
	return r, nil
}

// run starts all nodes, and waits until they are connected.
func (s *system) run(l *lab, size int, entries bool) error {
	var err error
	if s.nodes, err = s.start(l, l.hosts(size)); err != nil {
		return err
	}
	s.runs = 0
	if entries {
		return s.replicated()
	}
	_, err = s.nodes[0].app.do("ready", size)
	return err
}

// rounds measures every workload of each system once in each round, in a random order. The first round only warms up.
func (r *Results) rounds(ctx context.Context, o options, systems []*system, size int) error {
	bursts := map[*system]int{}
	for round := range o.rounds + 1 {
		for _, workload := range o.workloads {
			for _, i := range rand.Perm(len(systems)) {
				s := systems[i]
				if s.slow && (workload == broadcast || round%slowRounds != 1) {
					continue
				}
				values, err := s.measure(workload, o.cell, bursts)
				if err := errors.Join(ctx.Err(), err); err != nil {
					return fmt.Errorf("%s of %s with %d nodes: %w", workload, s.name, size, err)
				}
				for name, v := range values {
					if round > 0 {
						r.add(size, name, s.name, round, v)
					}
				}
				time.Sleep(20 * time.Millisecond) // a system can have work left, for example acknowledgments
			}
		}
	}
	return nil
}

// A value is the result of one measurement.
type value struct {
	figure  float64
	samples []float64 // of entries; figure is their median
	asked   int       // calls, deliveries or entries
	lost    int       // calls without a reply from each node, or messages or entries that did not arrive
	cpu     cpuTimes
}

// measure returns the results of one measurement by workload. Only that of the replicated state has several.
func (s *system) measure(workload string, cell time.Duration, bursts map[*system]int) (map[string]value, error) {
	if workload == state {
		return s.entries(cell)
	}
	before, err := s.cpu()
	if err != nil {
		return nil, err
	}
	var v value
	if workload == broadcast {
		if v, err = s.broadcast(max(firstBurst, bursts[s])); err == nil {
			bursts[s] = int(v.figure * cell.Seconds())
		}
	} else {
		v, err = s.call(workload, cell)
	}
	if err != nil {
		return nil, err
	}
	after, err := s.cpu()
	v.cpu = cpuTimes{after.sidecars - before.sidecars, after.apps - before.apps}
	return map[string]value{workload: v}, err
}

// call makes calls to all nodes for the duration of a cell.
func (s *system) call(workload string, cell time.Duration) (value, error) {
	callers := 1
	if workload == rate {
		callers = manyCallers
	}
	r, err := s.nodes[0].app.do("call", len(s.nodes), callers, cell.Milliseconds())
	v := value{figure: r.P50, asked: r.Calls, lost: r.Calls - r.Complete}
	if workload == rate {
		v.figure = float64(r.Complete) / r.Seconds
	}
	return v, err
}

// broadcast publishes messages at the first node, and waits until all applications have them.
func (s *system) broadcast(messages int) (value, error) {
	s.runs++
	began, err := s.nodes[0].app.do("publish", s.runs, messages)
	if err != nil {
		return value{}, err
	}
	results, err := s.all("await", s.runs)
	v := value{asked: messages * len(s.nodes), lost: messages * len(s.nodes)}
	last := began.Began
	for _, r := range results {
		v.lost -= r.Have
		last = max(last, r.Last)
	}
	v.figure = float64(messages) / time.Duration(last-began.Began).Seconds()
	return v, err
}

// all sends an order about a run to all applications at the same time.
func (s *system) all(order string, run int) ([]load.Result, error) {
	results := make([]load.Result, len(s.nodes))
	failed := make([]error, len(s.nodes))
	var wg sync.WaitGroup
	for i, n := range s.nodes {
		wg.Go(func() { results[i], failed[i] = n.app.do(order, run) })
	}
	wg.Wait()
	return results, errors.Join(failed...)
}

// This type has the CPU time that the processes of a system have used. For a system without sidecars it is that of the applications.
type cpuTimes struct{ sidecars, apps time.Duration }

func (s *system) cpu() (sum cpuTimes, err error) {
	for _, n := range s.nodes {
		one, err := n.cpu()
		if err != nil {
			return sum, err
		}
		sum.sidecars += one.sidecars
		sum.apps += one.apps
	}
	return sum, nil
}

func (n node) cpu() (c cpuTimes, err error) {
	if c.apps, err = cpuTime(n.app.pid); err == nil && n.sidecar != nil {
		c.sidecars, err = cpuTime(n.sidecar.pid)
	}
	return c, err
}
