package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/bench/process"
)

const (
	// calmTime lets a new cluster of Starling close the connections of its start, and slow its shuffles and probes.
	calmTime = time.Minute
	// gossipTime lets Serf finish its gossip about the joins.
	gossipTime = 10 * time.Second
	// idleTime is a short sample of the idle use. Erlang sends one keepalive on each connection in this time.
	idleTime = 15 * time.Second
	// idleWindow is the duration of the idle measurement. An idle Go program collects garbage once in this time.
	idleWindow = 2 * time.Minute
	// idleFrom is the age of a cluster at which that begins. Younger nodes still collect the garbage of their start.
	idleFrom = idleWindow + 10*time.Second
	// repeats is the number of crashes and of deployments, of which the median counts.
	repeats = 3
	// abcastPause lies between two abcasts. Serf gossips at this pace.
	abcastPause = 200 * time.Millisecond
)

// A sizing takes one cluster through the steps of the benchmark of sizes. The first node calls, and the last one sends
// abcasts. The nodes between them fail.
type sizing struct {
	*cluster
	figures   map[string]float64
	startedAt time.Time
	idleRate  float64       // bytes per second of all nodes
	roundTrip time.Duration // of the network; 0: plain loopback
}

// measureSize measures one system with one number of nodes.
func measureSize(ctx context.Context, b *builder, of *system, size int, o scaleOptions) (scaleRow, error) {
	row := scaleRow{System: of.name, Nodes: size, Figures: map[string]float64{}}
	s := &sizing{cluster: &cluster{system: of}, figures: row.Figures}
	if err := b.prepare(ctx, workload{}, s.cluster); err != nil {
		return row, err
	}
	row.Version = s.version
	row.Others = machineUse()
	fresh := *s.cluster
	deploys := (of == starling || of == serf) && size == slices.Max(o.sizes) // this keeps the run short
	if err := s.takeSteps(ctx, s.steps(), size, o.keep); err != nil || !deploys {
		return row, err
	}
	return row, s.deployments(ctx, fresh, size, o.keep)
}

// measureMulticall measures only the multicall of one system with one number of nodes.
func measureMulticall(ctx context.Context, b *builder, of *system, size int, o scaleOptions) (scaleRow, error) {
	row := scaleRow{System: of.name, Nodes: size}
	s := &sizing{cluster: &cluster{system: of}, figures: map[string]float64{}}
	if err := b.prepare(ctx, workload{}, s.cluster); err != nil {
		return row, err
	}
	row.Version = s.version
	row.Others = machineUse()
	err := s.takeSteps(ctx, []func() error{s.form, s.multicalls}, size, o.keep)
	row.Figures = map[string]float64{"multicall": s.figures["multicall"], "lost": s.figures["lost"]}
	return row, err
}

// takeSteps runs the steps of one cluster in a new lab.
func (s *sizing) takeSteps(ctx context.Context, steps []func() error, size int, keep bool) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	l, err := newLab(network{counted: s.roundTrip == 0, roundTrip: s.roundTrip})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, l.KillAll)() // this also ends pending orders
	s.lab = l
	s.hosts = l.hosts(size)
	s.nodes = make([]node, size)
	for _, step := range steps {
		if err := step(); err != nil {
			return errors.Join(err, s.ended(), l.close(keep))
		}
	}
	return l.close(keep)
}

// steps returns what is measured with the system, in order.
func (s *sizing) steps() []func() error {
	switch s.system {
	case onTree:
		return []func() error{s.form, s.multicalls, s.steadyCalls, s.callers}
	case erlang: // it would need a minute to notice a node that hangs
		return []func() error{s.form, s.idle, s.abcasts, s.multicalls, s.steadyCalls, s.callers, s.crash}
	case serf: // after more calls, its queue of broadcasts would still be full in the next steps
		return []func() error{s.form, s.idle, s.abcasts, s.multicalls, s.detection, s.killHalf}
	case nats: // it has no member list
		return []func() error{s.form, s.idle, s.abcasts, s.multicalls, s.steadyCalls, s.callers, s.killHalf}
	default:
		return []func() error{s.form, s.idle, s.abcasts, s.multicalls, s.steadyCalls, s.callers, s.detection, s.killHalf}
	}
}

// form starts the nodes. It makes no call with Starling, because a caller opens more connections.
func (s *sizing) form() error {
	if err := s.start(s.cluster); err != nil {
		return err
	}
	s.startedAt = time.Now()
	if s.system == erlang {
		_, err := doAll(s.apps, "ready", len(s.apps))
		time.Sleep(idleTime) // a connection that was just used skips its next keepalive
		return err
	}
	if _, err := doAll(s.apps, "subscribe", load.Timed); err != nil || s.system == nats {
		return err
	}
	_, err := doAll(s.apps, "watch")
	_, err2 := doAll(s.apps, "members", len(s.apps))
	if err := cmp.Or(err, err2); err != nil {
		return err
	}
	rest := calmTime
	if s.system == serf {
		rest = gossipTime
	}
	return s.rest(rest)
}

func (s *sizing) rest(during time.Duration) error {
	select {
	case <-time.After(during):
		return nil
	case <-s.apps[0].End.Done(): // for example after Ctrl-C
		return s.apps[0].Died()
	}
}

// networked returns the process of each node that talks to other machines.
func (s *sizing) networked() []*process.Child {
	sidecars, apps := s.processes()
	if s.system == starling {
		return sidecars
	}
	return apps
}

// traffic returns the bytes that all nodes send while work runs, without those of the idle cluster.
func (s *sizing) traffic(work func() error) (float64, error) {
	began := time.Now()
	before, err := loopbackBytes(s.apps[0].PID)
	err2 := work()
	after, err3 := loopbackBytes(s.apps[0].PID)
	return max(0, after-before-s.idleRate*time.Since(began).Seconds()), cmp.Or(err2, err, err3)
}

func (s *sizing) idle() error {
	if s.system == starling || s.system == serf { // the others have no garbage of a join on each node
		if err := s.rest(idleFrom - time.Since(s.startedAt)); err != nil {
			return err
		}
	}
	var use cpuUse
	sent, err := s.traffic(func() (err error) {
		use, err = s.cpuDuring(func() error { return s.rest(idleWindow) })
		return err
	})
	counts, err2 := connections(s.networked())
	memory, _, err3 := s.memory()
	if err := cmp.Or(err, err2, err3); err != nil {
		return err
	}
	size := float64(len(s.apps))
	s.idleRate = sent / idleWindow.Seconds()
	s.figures["connections"] = quantile(counts, 0.5)
	s.figures["idle_cpu"] = s.millicores(use, idleWindow)
	s.figures["idle_bytes"] = s.idleRate / size
	s.figures["memory"] = memory
	return nil
}

// rounds repeats a measurement after a warm-up, and stores its figures under keys that begin with the name.
func (s *sizing) rounds(name string, m measurement) error {
	const count = 5
	if _, err := m(s.cluster, 2*time.Second); err != nil {
		return err
	}
	s.series = Series{}
	sent, err := s.traffic(func() (err error) {
		for round := 0; round < count && err == nil; round++ {
			err = s.addRound(workload{measure: m}, 3*abcastPause)
		}
		return err
	})
	if err != nil {
		return err
	}
	size := float64(len(s.apps))
	s.figures[name] = s.series.median()
	s.figures[name+"_bytes"] = sent / float64(s.series.Operations) / size
	s.figures[name+"_busiest"] = s.series.busiest()
	s.figures["lost"] += float64(s.series.Lost)
	return nil
}

func (s *sizing) abcasts() error {
	return s.rounds("abcast", func(c *cluster, during time.Duration) (sample, error) {
		arrival, _, err := c.put(during, abcastPause, small)
		return arrival, err
	})
}

func (s *sizing) multicalls() error {
	if err := s.rounds("multicall", callTime(multicall)); err != nil {
		return err
	}
	// The first process is the caller's sidecar, the server of NATS, or else the caller itself.
	counts, err := connections(slices.Concat(s.processes())[:1])
	if err != nil {
		return err
	}
	s.figures["connections_max"] = counts[0]
	return nil
}

// steadyCalls measures the CPU time of a node while the first one makes ten multicalls per second. Unlike calls in a
// loop, these give each system the same work, and nothing to batch.
func (s *sizing) steadyCalls() error {
	const calls = 40
	const every = 100 * time.Millisecond
	use, err := s.cpuDuring(func() error {
		next := time.Now()
		for range calls {
			one, err := callTime(multicall)(s.cluster, 0)
			if err != nil {
				return err
			}
			s.figures["lost"] += float64(one.lost)
			next = next.Add(every)
			time.Sleep(time.Until(next))
		}
		return nil
	})
	s.figures["steady_cpu"] = s.millicores(use, calls*every)
	return err
}

// millicores returns the CPU use of the average node, with its application and its share of a server.
func (s *sizing) millicores(use cpuUse, during time.Duration) float64 {
	return 1000 * (use.sidecars + use.apps).Seconds() / during.Seconds() / float64(len(s.apps))
}

func (s *sizing) callers() error { return s.rounds("callers", callRate(multicall, 16, small)) }

// fail sends a signal to the processes of some nodes, and removes these nodes from the cluster.
func (s *sizing) fail(count int, signal syscall.Signal) {
	for i := 1; i <= count; i++ {
		if sidecar := s.nodes[i].process; sidecar != nil {
			sidecar.Signal(signal)
		}
		s.apps[i].Signal(signal)
	}
	s.nodes = slices.Delete(s.nodes, 1, 1+count)
	s.apps = slices.Delete(s.apps, 1, 1+count)
}

// detection measures how long the last node needs to notice a killed node, and then one that hangs. Only the kernel of
// the first closes its connections.
func (s *sizing) detection() error {
	if err := s.crash(); err != nil {
		return err
	}
	seconds, err := s.notice(syscall.SIGSTOP)
	s.figures["hang"] = seconds
	return err
}

func (s *sizing) crash() error {
	var times []float64
	for range repeats {
		time.Sleep(aftermath)
		seconds, err := s.notice(syscall.SIGKILL)
		if err != nil {
			return err
		}
		times = append(times, seconds)
	}
	s.setMedian("crash", times)
	return nil
}

// setMedian stores a figure with its range.
func (s *sizing) setMedian(key string, values []float64) {
	s.figures[key] = quantile(values, 0.5)
	s.figures[key+"_min"] = slices.Min(values)
	s.figures[key+"_max"] = slices.Max(values)
}

// notice returns the time until the last node has noticed the failure of one.
func (s *sizing) notice(signal syscall.Signal) (seconds float64, _ error) {
	began := time.Now()
	s.fail(1, signal)
	lists, err := doAll(s.apps, "members", len(s.apps))
	if err != nil {
		return 0, fmt.Errorf("notice a node that was %v: %w", signal, err)
	}
	for _, r := range lists {
		seconds = max(seconds, time.Unix(0, r.Last).Sub(began).Seconds())
	}
	return seconds, nil
}

// killHalf makes a multicall and sends abcasts right after the kill, before any node has noticed it.
func (s *sizing) killHalf() error {
	const abcasts = 20
	s.fail(len(s.apps)/2, syscall.SIGKILL)
	survivors := len(s.apps)
	var called load.Result
	var callErr error
	var wg sync.WaitGroup
	wg.Go(func() { called, callErr = s.apps[0].do("call", load.All, survivors, 1, small, 0) })
	s.runs++
	sent, err := s.lastApp()[0].do("put", s.runs, abcasts, small, abcastPause.Milliseconds())
	wg.Wait()
	received, err2 := doAll(s.apps, "arrived", s.runs)
	if err := cmp.Or(callErr, err, err2); err != nil {
		return err
	}
	s.figures["half_abcast"] = 100 - 100*float64(arrivalTime(sent.Times, received).lost)/float64(abcasts*survivors)
	s.figures["half_multicall"] = 100 * float64(called.Replies) / float64(survivors)
	return nil
}
