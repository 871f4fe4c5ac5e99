package main

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/bench/process"
)

// seeds is the number of nodes that all others know at their start. A deployment does not replace them.
const seeds = 3

// aftermath is the time for the work that follows a change of the members.
const aftermath = 2 * time.Second

// A deployment replaces the nodes of an idle cluster by nodes with new names and addresses, the oldest first.
type deployment struct {
	*sizing
	replaced int     // these nodes follow the seeds, and keep their places in the cluster's lists
	cpu      float64 // the result of replaceAll, in seconds
}

// deployments measures replacements. Each deployment needs a cluster of its own, because the records of departed
// members would change the later figures.
func (s *sizing) deployments(ctx context.Context, fresh cluster, size int, keep bool) error {
	var times []float64
	for n := range repeats {
		s.cluster = new(fresh)
		d := &deployment{sizing: s}
		steps := []func() error{s.form}
		if n == 0 {
			steps = append(steps, d.replaceSingly)
		}
		if err := s.takeSteps(ctx, append(steps, d.replaceAll), size, keep); err != nil {
			return err
		}
		times = append(times, d.cpu)
	}
	s.setMedian("deploy_cpu", times)
	return nil
}

// replaceSingly measures the CPU time that one replacement costs each other node, beyond that of the idle cluster.
func (d *deployment) replaceSingly() error {
	count := min(4, len(d.apps)-seeds)
	staying := slices.Delete(d.networked(), seeds, seeds+count)
	first, err := totalCPU(staying)
	time.Sleep(idleTime)
	second, err2 := totalCPU(staying)
	began := time.Now()
	for range count {
		if err := d.replace(1); err != nil {
			return err
		}
	}
	third, err3 := totalCPU(staying)
	idle := (second - first) * time.Since(began).Seconds() / idleTime.Seconds()
	d.figures["replace_cpu"] = max(0, 1000*(third-second-idle)/float64(count*len(staying)))
	return cmp.Or(err, err2, err3)
}

// replaceAll measures the CPU time of all nodes while a quarter of them is replaced at a time.
func (d *deployment) replaceAll() error {
	before, err := totalCPU(d.networked())
	left := len(d.running()) - seeds
	for waves := min(4, left); waves > 0; waves-- {
		count := left / waves
		if err := d.replace(count); err != nil {
			return err
		}
		left -= count
	}
	after, err2 := totalCPU(d.networked())
	d.cpu = after - before
	return cmp.Or(err, err2)
}

// replace starts new nodes, and stops as many old ones in an orderly way once all know the new ones.
func (d *deployment) replace(count int) error {
	for _, host := range d.lab.hosts(count) {
		if err := d.add(host); err != nil {
			return err
		}
	}
	if _, err := doAll(d.apps[len(d.apps)-count:], "watch"); err != nil {
		return err
	}
	if err := d.settle(); err != nil {
		return err
	}
	oldest := seeds + d.replaced
	old := d.networked()[oldest : oldest+count]
	for _, p := range old {
		p.Signal(syscall.SIGTERM)
	}
	d.replaced += count
	if err := d.settle(); err != nil {
		return err
	}
	for i, p := range old {
		<-p.End.Done()
		d.apps[oldest+i].Kill()
	}
	return nil
}

func (d *deployment) add(host string) error {
	i := len(d.hosts)
	d.hosts = append(d.hosts, host)
	d.nodes = append(d.nodes, node{})
	command := []string{d.app, nodeName(i), host, d.hosts[0]}
	if d.system == starling {
		if err := d.startSidecar(i, d.secret, ""); err != nil {
			return err
		}
		command = []string{d.app, "app", d.nodes[i].address, nodeName(i)}
	}
	return d.startApp(command...)
}

// settle waits until each node knows exactly the running ones, and then for the work that follows a change.
func (d *deployment) settle() error {
	_, err := doAll(d.running(), "members", len(d.running()))
	time.Sleep(aftermath)
	return err
}

func (d *deployment) running() []*application {
	return slices.Concat(d.apps[:seeds], d.apps[seeds+d.replaced:])
}

// totalCPU returns the seconds of CPU time that some processes have used, including those that have exited.
func totalCPU(processes []*process.Child) (float64, error) {
	var total time.Duration
	var running []*process.Child
	for _, p := range processes {
		if p.End.Err() == nil {
			running = append(running, p)
		} else {
			total += p.FinalCPU
		}
	}
	times, err := cpuTime(running)
	for _, used := range times {
		total += used
	}
	return total.Seconds(), err
}
