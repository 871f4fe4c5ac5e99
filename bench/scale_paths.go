package main

import (
	"cmp"
	"context"
	"time"

	"github.com/starlingmesh/starling/bench/process"
)

// On loopback, a hop costs almost no time. So the two paths of a multicall are compared on a network with a delay, and
// with so few nodes that they do not wait for the CPU.
const (
	pathsNodes     = 30
	pathsRoundTrip = 20 * time.Millisecond
	pathsTime      = 10 * time.Second // for about a hundred calls on the tree
)

// measurePaths compares multicalls over direct connections with those on the tree.
func (r *scaleRun) measurePaths(ctx context.Context, b *builder, o scaleOptions) {
	r.add(measurePath(ctx, b, starling, o))
	r.add(measurePath(ctx, b, onTree, o))
}

func measurePath(ctx context.Context, b *builder, of *system, o scaleOptions) (scaleRow, error) {
	row := scaleRow{System: of.name, Nodes: pathsNodes, Figures: map[string]float64{}}
	s := &sizing{cluster: &cluster{system: of}, figures: row.Figures, roundTrip: pathsRoundTrip}
	if err := b.prepare(ctx, workload{}, s.cluster); err != nil {
		return row, err
	}
	row.Version = s.version
	row.Others = machineUse()
	return row, s.takeSteps(ctx, []func() error{s.form, s.callerCosts}, pathsNodes, o.keep)
}

// callerCosts measures the time of a multicall, and what it costs the caller's sidecar.
func (s *sizing) callerCosts() error {
	calls := callTime(multicall)
	// The first calls open the direct connections, or build the tree.
	if _, err := calls(s.cluster, pathsTime/2); err != nil {
		return err
	}
	caller := s.nodes[0].process
	before, err := cpuTime([]*process.Child{caller})
	result, err2 := calls(s.cluster, pathsTime)
	after, err3 := cpuTime([]*process.Child{caller})
	counts, err4 := connections([]*process.Child{caller})
	if err := cmp.Or(err2, err, err3, err4); err != nil {
		return err
	}
	used := after[caller] - before[caller]
	s.figures["multicall"] = result.figure
	s.figures["multicall_caller"] = float64(used.Microseconds()) / float64(result.operations)
	s.figures["connections_max"] = counts[0]
	s.figures["lost"] = float64(result.lost)
	return nil
}
