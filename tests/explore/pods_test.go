package explore

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// A pod is what the API server of Kubernetes reports about a machine.
type pod string

const (
	noPod          pod = ""
	podUnready     pod = "not ready"
	podReady       pod = "ready"
	podTerminating pod = "terminating"
)

const (
	// probeTime is the time until Kubernetes notices a change of a container.
	probeTime = 2 * time.Second
	// watchTime is the time until a sidecar knows a change of a pod.
	watchTime = 100 * time.Millisecond
)

// probed returns what a probe finds. A pod is ready while its sidecar runs and its application serves. No kubelet
// probes the pod of a lost machine, so it keeps its state for a while.
func (m *machine) probed() pod {
	switch {
	case !m.isOn && (m.isDeleted || m.isRetired || m.pod == noPod):
		return noPod
	case m.isDeleted:
		return podTerminating
	case !m.isOn && time.Since(m.offSince) < listLag:
		return m.pod
	case m.sidecar != 0 && len(m.serving) > 0:
		return podReady
	default:
		return podUnready
	}
}

// probe updates the pods.
func (w *world) probe() {
	if !slices.ContainsFunc(w.all, func(m *machine) bool { return m.pod != m.probed() }) {
		return
	}
	var ips []netip.Addr
	w.change(func() {
		for _, m := range w.all {
			if found := m.probed(); found != m.pod {
				w.trace("the pod %s is %s", m.name, either(found == noPod, "gone", string(found)))
				m.pod = found
			}
			if m.pod == podReady || m.pod == podUnready {
				ips = append(ips, m.ip)
			}
		}
	})
	w.publish(ips)
}

// deletePod does what Kubernetes and the preStop hook of the chart do before the application gets its signal.
func (w *world) deletePod(m *machine) {
	m.isDeleted = true
	w.probe()
	w.announce(m)
}

// A watch reports the pods to one sidecar like the strategy kubernetes: a terminating pod is reported, and then
// withdrawn. Each machine reaches the API server, even during a cut.
type watch struct {
	*source

	refresh chan struct{} // asks for all pods again
}

func (k watch) Run(ctx context.Context, sink discovery.Sink) error {
	isTerminating := func(c discovery.Candidate) bool { return c.Terminating == discovery.Yes }
	var known []discovery.Candidate
	for isFirst, isAsked := true, false; ; isFirst = false {
		k.mu.Lock()
		changed := k.changed
		k.mu.Unlock()
		pods := k.world.latest.Load().pods()
		if isFirst || isAsked || !slices.EqualFunc(pods, known, discovery.Candidate.Equal) {
			if !isFirst {
				sink.Observe(discovery.Delta{Upserts: slices.DeleteFunc(slices.Clone(pods), func(c discovery.Candidate) bool {
					return slices.ContainsFunc(known, c.Equal)
				})})
			}
			sink.Observe(discovery.Complete{Candidates: slices.DeleteFunc(slices.Clone(pods), isTerminating)})
			known = pods
		}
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
		case <-time.After(watchTime):
		}
	}
}

func (at *moment) pods() (all []discovery.Candidate) {
	tri := map[bool]discovery.Tri{true: discovery.Yes, false: discovery.No}
	for _, f := range at.machines {
		if f.pod != noPod {
			all = append(all, discovery.Candidate{
				Key: fmt.Sprint("uid-", f.id), Host: f.name, Addrs: []string{f.address()}, Ready: tri[f.pod == podReady],
				Serving: tri[f.pod == podReady], Terminating: tri[f.pod == podTerminating],
			})
		}
	}
	return all
}
