package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// WatchTime is the time until a sidecar knows a change of a pod.
const WatchTime = 100 * time.Millisecond

// A watch reports the pods to one sidecar like the strategy kubernetes: a terminating pod is reported, and then
// withdrawn.
type watch struct {
	*Source

	machine int           // its ID
	refresh chan struct{} // asks for all pods again
}

func (k watch) Run(ctx context.Context, sink discovery.Sink) error {
	var known []discovery.Candidate
	for isFirst, isAsked, wasAway := true, false, false; ; {
		k.mu.Lock()
		changed := k.changed
		k.mu.Unlock()
		now := k.latest.Load()
		pods := now.pods()
		isAway := now.lacksSource(k.machine)
		switch {
		case isAway && !wasAway:
			sink.Fail(errors.New("the API server is away"))
		case isAway:
		case isFirst || isAsked || wasAway || !slices.EqualFunc(pods, known, discovery.Candidate.Equal):
			if !isFirst {
				isKnown := func(c discovery.Candidate) bool { return slices.ContainsFunc(known, c.Equal) }
				sink.Observe(discovery.Delta{Upserts: slices.DeleteFunc(slices.Clone(pods), isKnown)})
			}
			isTerminating := func(c discovery.Candidate) bool { return c.Terminating == discovery.Yes }
			sink.Observe(discovery.Complete{Candidates: slices.DeleteFunc(slices.Clone(pods), isTerminating)})
			known = pods
			isFirst = false
		}
		wasAway = isAway
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			isAsked = false
		case <-k.refresh:
			isAsked = true
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(WatchTime):
		}
	}
}

func (at *Moment) pods() (all []discovery.Candidate) {
	tri := map[bool]discovery.Tri{true: discovery.Yes, false: discovery.No}
	for _, f := range at.Machines {
		if f.Listing != Unlisted {
			all = append(all, discovery.Candidate{
				Key: fmt.Sprint("uid-", f.ID), Host: f.Name, Addrs: []string{f.Address()}, Ready: tri[f.Listing == Ready],
				Serving: tri[f.Listing == Ready], Terminating: tri[f.Listing == Terminating],
			})
		}
	}
	return all
}
