package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// A contender has the figures of one source tree.
type contender struct {
	built      cluster // never started, so that each copy is a fresh cluster
	idle       []float64
	deployment []float64
}

// compareTrees measures the idle use and deployments of two source trees. Separate runs cannot show a small
// difference, because the machine's speed varies from hour to hour.
func compareTrees(ctx context.Context, o scaleOptions) error {
	b, err := newBuilder([]string{o.tree, o.other})
	if err != nil {
		return err
	}
	ours := &contender{built: cluster{system: starling}}
	theirs := &contender{built: cluster{system: starling, treeIndex: 1}}
	turns := []*contender{ours, theirs}
	for _, c := range turns {
		if err := b.prepare(ctx, workload{}, &c.built); err != nil {
			return err
		}
	}
	size := slices.Max(o.sizes)

	// Idle clusters leave most of the machine free, so they can run side by side.
	var otherErr error
	var wg sync.WaitGroup
	wg.Go(func() { otherErr = theirs.measureIdle(ctx, size, o.keep) })
	err = ours.measureIdle(ctx, size, o.keep)
	wg.Wait()
	if err := errors.Join(err, otherErr); err != nil {
		return err
	}
	fmt.Printf("%d nodes, %s against %s\n", size, o.tree, o.other)
	fmt.Println("idle, millicores per node:", versus(ours.idle, theirs.idle))

	for range repeats {
		for _, c := range turns {
			if err := c.measureDeployment(ctx, size, o.keep); err != nil {
				return err
			}
		}
		slices.Reverse(turns) // a drift of the machine's speed must not favor one tree
	}
	fmt.Println("deployment, seconds of CPU time on all nodes:", versus(ours.deployment, theirs.deployment))
	return nil
}

func (c *contender) newSizing() *sizing {
	return &sizing{cluster: new(c.built), figures: map[string]float64{}}
}

func (c *contender) measureIdle(ctx context.Context, size int, keep bool) error {
	s := c.newSizing()
	steps := []func() error{s.form}
	for range repeats {
		steps = append(steps, s.idle, func() error {
			c.idle = append(c.idle, s.figures["idle_cpu"])
			return nil
		})
	}
	return s.takeSteps(ctx, steps, size, keep)
}

func (c *contender) measureDeployment(ctx context.Context, size int, keep bool) error {
	d := &deployment{sizing: c.newSizing()}
	if err := d.takeSteps(ctx, []func() error{d.form, d.replaceAll}, size, keep); err != nil {
		return err
	}
	say("a deployment with %s has used %s s", c.built.tree, figure(d.cpu))
	c.deployment = append(c.deployment, d.cpu)
	return nil
}

// versus returns the median and the range of both samples, and the ratio of the medians.
func versus(ours, theirs []float64) string {
	summary := func(values []float64) string {
		median := quantile(values, 0.5)
		return fmt.Sprintf("%s (%s to %s)", figure(median), figure(slices.Min(values)), figure(slices.Max(values)))
	}
	ratio := quantile(ours, 0.5) / quantile(theirs, 0.5)
	return fmt.Sprintf("%s against %s, ratio %s", summary(ours), summary(theirs), figure(ratio))
}
