package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// A trial measures one case on one stage. All rows that have the same language share a trial of the peer.
type trial struct {
	job
	stage      *stage
	language   program
	operations int // in a round
	series     Series
}

type trialKey struct {
	stage *stage
	featureCase
}

func keyOf(s *stage, c featureCase) trialKey {
	if s.product != "" {
		c.way = c.way.onPeer()
	}
	return trialKey{s, c}
}

// measureFeature returns the selected rows of a feature. It marks those that have failed.
func measureFeature(ctx context.Context, o breadthOptions, b *builder, f feature) (rows breadthRows, err error) {
	cases := f.cases(o.pattern)
	if len(cases) == 0 {
		return nil, nil
	}
	say("%s", f.name)
	l, err := newLab(network{})
	if err != nil {
		return f.failedRows(cases), err
	}
	defer func() { err = errors.Join(err, l.close(o.keep)) }()
	defer context.AfterFunc(ctx, l.KillAll)() // this also ends pending orders
	stages, err := f.startStages(ctx, o, b, l)
	if err != nil {
		return f.failedRows(cases), err
	}
	together := len(cases)
	if f.lingers {
		together = 1
	}
	for batch := range slices.Chunk(cases, together) {
		trials := f.alternate(o, slices.Concat(stages...), batch)
		for _, c := range batch {
			rows = append(rows, f.rows(c, stages, trials)...)
		}
	}
	for _, s := range slices.Concat(stages...) {
		if s.failed != nil {
			err = errors.Join(err, fmt.Errorf("%s with %s: %w", f.name, s.name, s.failed))
		}
	}
	return rows, err
}

// startStages writes the values, and returns for each count the stages of all systems.
func (f feature) startStages(ctx context.Context, o breadthOptions, b *builder, l *lab) (stages [][]*stage, err error) {
	for _, value := range allValues {
		if err := value.Write(valueFile(l, value)); err != nil {
			return nil, err
		}
	}
	for _, count := range f.counts() {
		var systems []*stage
		clusters := f.clusters(o)
		for _, c := range clusters {
			if err := b.prepare(ctx, workload{}, c); err != nil {
				return nil, err
			}
			goAgent := c.app
			if c.product != "" {
				goAgent = clusters[0].app
			}
			systems = append(systems, startStage(l, c, count, goAgent))
		}
		stages = append(stages, systems)
	}
	return stages, nil
}

// alternate measures cases on all stages. In each round, the trials have a new random order.
func (f feature) alternate(o breadthOptions, stages []*stage, cases []featureCase) map[trialKey]*trial {
	byKey := map[trialKey]*trial{}
	var trials []*trial
	for _, s := range stages {
		defer s.stopAgents()
		for _, c := range cases {
			if key := keyOf(s, c); byKey[key] == nil {
				byKey[key] = &trial{job: f.prepare(s, key.featureCase), stage: s, language: c.way.language}
				trials = append(trials, byKey[key])
			}
		}
	}
	for _, t := range trials {
		t.step(func() error { return t.warmUp(f, o.cell) })
	}
	for range o.rounds {
		for _, i := range rand.Perm(len(trials)) {
			trials[i].step(func() error { return trials[i].addRound(f) })
		}
	}
	return byKey
}

// step does nothing after a failure on the stage, because its remains would distort the other trials there.
func (t *trial) step(do func() error) {
	if t.stage.failed != nil {
		return
	}
	if err := do(); err != nil {
		t.stage.failed = cmp.Or(t.stage.ended(), err)
	}
}

// warmUp finds the number of operations that fill a cell.
func (t *trial) warmUp(f feature, cell time.Duration) error {
	t.operations = max(1, f.operations)
	// The first operations also wait for the start of the agents.
	if err := t.run(t.operations); err != nil || f.operations > 0 {
		return err
	}
	during := 2 * cell
	if t.language == inNode {
		during = 8 * cell // for the compiler
	}
	for began := time.Now(); time.Since(began) < during; {
		start := time.Now()
		if err := t.run(t.operations); err != nil {
			return err
		}
		t.operations = operationsFor(cell, t.operations, time.Since(start))
	}
	return nil
}

// operationsFor returns how many operations fill a cell, if some have taken this long. A few quick ones prove little,
// so it limits the increase. Other processes can delay them, so the number never falls.
func operationsFor(cell time.Duration, operations int, took time.Duration) int {
	const increaseMax = 8
	factor := min(increaseMax, cell.Seconds()/took.Seconds())
	return max(operations, int(factor*float64(operations)))
}

// The facts of a round, in µs for one operation.
const (
	callerFact = iota
	sidecarsFact
	handlersFact
	factCount
)

func (t *trial) addRound(f feature) error {
	before, err := t.cpu()
	if err != nil {
		return err
	}
	if err := t.run(t.operations); err != nil {
		return err
	}
	time.Sleep(leftover)
	after, err := t.cpu()
	s := sample{operations: t.operations}
	if f.perItem {
		s.operations *= t.stage.count
	}
	for i := range after {
		each := 1e6 * (after[i] - before[i]).Seconds() / float64(s.operations)
		s.facts = append(s.facts, Fact{Value: each})
		s.figure += each
	}
	t.series.add(s, cpuUse{})
	return err
}

// cpu returns the CPU time so far, for each fact.
func (t *trial) cpu() (times [factCount]time.Duration, err error) {
	if times[callerFact], err = t.caller.cpu(); err != nil {
		return times, err
	}
	for _, handler := range t.handlers {
		used, err := handler.cpu()
		if err != nil {
			return times, err
		}
		times[handlersFact] += used
	}
	sidecars, _ := t.stage.processes()
	times[sidecarsFact], err = cpuSum(sidecars)
	return times, err
}

// rows returns a row for each count of a case.
func (f feature) rows(c featureCase, stages [][]*stage, trials map[trialKey]*trial) (rows breadthRows) {
	var fewer *Series
	for _, systems := range stages {
		var all []*Series
		for _, s := range systems {
			if s.failed != nil {
				return f.failedRows([]featureCase{c})
			}
			all = append(all, &trials[keyOf(s, c)].series)
		}
		row := f.row(c, systems[0].count)
		compared := comparison{ours: all[0], fewer: fewer, trees: all[1:]}
		if f.peer != nil {
			row.Peer = f.peer.name
			compared.peer = all[len(all)-1]
			compared.trees = all[1 : len(all)-1]
		}
		rows = append(rows, row.with(compared))
		fewer = all[0]
	}
	return rows
}

func (f feature) failedRows(cases []featureCase) (rows breadthRows) {
	for _, c := range cases {
		row := f.row(c, 0)
		row.Failed = true
		rows = append(rows, row)
	}
	return rows
}
