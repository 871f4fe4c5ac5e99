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

const (
	settle   = time.Second           // after the start, for connections and subscriptions
	leftover = 20 * time.Millisecond // after a measurement, for work such as acknowledgments
)

// A burst can take ten times as long to arrive as to send. To limit the time of a run, a workload has roundsMin rounds,
// and further ones only within roundsTime.
const (
	roundsMin  = 3
	roundsMax  = 9
	roundsTime = 4 * time.Second
)

// clusters returns the clusters for a workload, not yet started: Starling for each source tree, and then the other systems.
func (o options) clusters(w workload, size int) (all []*cluster) {
	for i, tree := range o.trees {
		c := &cluster{system: w.systems[0], label: w.systems[0].name, treeIndex: i, budget: o.budget}
		if i > 0 && w.firstTreeOnly {
			break
		}
		if i > 0 {
			c.label += " " + tree
		}
		all = append(all, c)
	}
	for _, s := range w.systems[1:] {
		if slices.Contains(o.systems, s.product) && (s.most == 0 || size <= s.most) {
			all = append(all, &cluster{system: s, label: s.name})
		}
	}
	return all
}

// measure runs a workload with one number of nodes. A cluster that fails is stopped, and the result has the others.
// Without the first cluster there is nothing to compare, and the result has no series.
func measure(ctx context.Context, o options, b *builder, w workload, size int) (*Result, error) {
	r := &Result{Workload: w.name, Nodes: size, Others: machineUse()}
	l, err := newLab(w.network)
	if err != nil {
		r.Failed = []string{"all systems"}
		return r, err
	}
	defer context.AfterFunc(ctx, l.KillAll)() // this also ends pending orders
	clusters := o.clusters(w, size)
	step := func(c *cluster, do func() error) {
		if c.failed = cmp.Or(c.failed, ctx.Err()); c.failed != nil {
			return
		}
		if err := do(); err != nil {
			c.failed = fmt.Errorf("%s: %w", c.label, cmp.Or(c.ended(), err))
			c.stop()
		}
	}
	for _, c := range clusters {
		step(c, func() error { return b.prepare(ctx, w, c) })
		step(c, func() error { return c.begin(l, w, size) })
	}
	pause(ctx, max(settle, w.age))
	w.alternate(ctx, o, clusters, step)
	var failed []error
	for i, c := range clusters {
		step(c, c.finish)
		if i == 0 && o.profile != "" {
			step(c, func() error { return c.profile(w, o.profile) })
		}
		if c.failed != nil {
			failed = append(failed, c.failed)
			r.Failed = append(r.Failed, c.label)
		} else if clusters[0].failed == nil {
			r.Series = append(r.Series, &c.series)
		}
	}
	return r, errors.Join(append(failed, l.close(o.keep))...)
}

// alternate runs the warm-up and the rounds. In each round, the clusters have a new random order.
func (w workload) alternate(ctx context.Context, o options, clusters []*cluster, step func(*cluster, func() error)) {
	least, cell, warmUps := cmp.Or(o.rounds, w.rounds, roundsMin), cmp.Or(o.cell, w.cell, defaultCell), 1
	most := cmp.Or(o.rounds, w.rounds, roundsMax)
	switch {
	case w.once:
		least, most, warmUps = 1, 1, 0
	case w.silence > 0:
		warmUps = most
	}
	each := func(round int, do func(c *cluster) error) {
		for _, i := range rand.Perm(len(clusters)) {
			clusters[i].round = round
			step(clusters[i], func() error { return do(clusters[i]) })
		}
	}
	warmUp := w.warmUp
	if warmUp == nil {
		warmUp = w.measure
	}
	for round := range warmUps {
		each(round, func(c *cluster) error {
			_, err := warmUp(c, min(cell, time.Second))
			return err
		})
	}
	each(0, func(c *cluster) (err error) {
		c.sentBefore, err = c.metric(bytesSent)
		return err
	})
	pause(ctx, w.silence)
	began := time.Now()
	for round := 0; round < least || round < most && time.Since(began) < roundsTime; round++ {
		each(round, func(c *cluster) error { return c.addRound(w, cell) })
	}
}

// addRound makes one measurement, and adds it to the series.
func (c *cluster) addRound(w workload, cell time.Duration) error {
	var s sample
	use, err := c.cpuDuring(func() (err error) {
		s, err = w.measure(c, cell)
		time.Sleep(leftover)
		return err
	})
	if err == nil && !s.finite() {
		err = fmt.Errorf("the measurement has no valid result: %+v", s)
	}
	c.series.add(s, use)
	return err
}

// finish adds the traffic and the memory to the results of the rounds.
func (c *cluster) finish() (err error) {
	c.series.System, c.series.Version = c.label, c.version
	if c.series.Memory, c.series.Peak, err = c.memory(); err != nil {
		return err
	}
	if c.budget > 0 && c.series.Peak > float64(c.budget) {
		return fmt.Errorf("a sidecar had %.0f MiB of private memory, so a limit of %d MiB would have killed it", c.series.Peak, c.budget)
	}
	sent, err := c.metric(bytesSent)
	c.series.Sent = sent - c.sentBefore
	return err
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
