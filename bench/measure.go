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

// clusters returns the clusters for a workload, not yet started: Starling for each source tree, and then the other systems.
func (o options) clusters(w workload, size int) (all []*cluster) {
	for i, tree := range o.trees {
		c := &cluster{system: w.systems[0], label: w.systems[0].name, treeIndex: i, budget: o.budget}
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
func measure(ctx context.Context, o options, b *builder, w workload, size int) (*Result, error) {
	r := &Result{Workload: w.name, Nodes: size, Others: machineUse()}
	l, err := newLab(w.shaped)
	if err != nil {
		return r, err
	}
	defer context.AfterFunc(ctx, l.killAll)() // this also ends pending orders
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
	pause(ctx, settle)
	w.alternate(ctx, o, clusters, step)
	var failed []error
	for i, c := range clusters {
		step(c, c.finish)
		if i == 0 && o.profile != "" {
			step(c, func() error { return c.profile(w, o.profile) })
		}
		if failed = append(failed, c.failed); c.failed == nil {
			r.Series = append(r.Series, &c.series)
		}
	}
	return r, errors.Join(append(failed, l.close(o.keep))...)
}

// alternate runs the warm-up and the rounds. In each round, the clusters have a new random order.
func (w workload) alternate(ctx context.Context, o options, clusters []*cluster, step func(*cluster, func() error)) {
	rounds, cell, warmUps := cmp.Or(o.rounds, w.rounds, defaultRounds), cmp.Or(o.cell, w.cell, defaultCell), 1
	switch {
	case w.once:
		rounds, warmUps = 1, 0
	case w.silence > 0:
		warmUps = rounds
	}
	each := func(rounds int, do func(c *cluster) error) {
		for round := range rounds {
			for _, i := range rand.Perm(len(clusters)) {
				clusters[i].round = round
				step(clusters[i], func() error { return do(clusters[i]) })
			}
		}
	}
	each(warmUps, func(c *cluster) error {
		_, err := w.measure(c, min(cell, time.Second))
		return err
	})
	each(1, func(c *cluster) (err error) {
		c.sentBefore, err = c.metric(bytesSent)
		return err
	})
	pause(ctx, w.silence)
	each(rounds, func(c *cluster) error {
		before, err := c.cpu()
		s, err2 := w.measure(c, cell)
		time.Sleep(leftover)
		after, err3 := c.cpu()
		c.series.add(s, after.sidecars-before.sidecars, after.apps-before.apps)
		return cmp.Or(err, err2, err3)
	})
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
