package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	group      = 20                    // entries that one measurement writes
	entryPause = 50 * time.Millisecond // between two of them, so that the system has no other work
	late       = 5 * time.Second       // an entry that has not arrived by then counts as lost, with this time
	filling    = 10_000                // entries for the measurement of the memory
)

// Cost has what an entry costs: medians over all nodes.
type Cost struct {
	System  string  `json:"system"`
	Nodes   int     `json:"nodes"`
	Traffic float64 `json:"sent_bytes"`   // sent to other nodes for one entry, per node
	Memory  float64 `json:"memory_bytes"` // for one entry, on a node that has a copy
}

// replicated waits until an entry reaches all nodes.
func (s *system) replicated() error {
	for began := time.Now(); time.Since(began) < orderLimit; {
		values, err := s.write(1)
		if err != nil || values[everywhere].lost == 0 {
			return err
		}
	}
	return fmt.Errorf("no entry has reached all nodes within %v", orderLimit)
}

// entries reads one entry for the duration of a cell, and then writes some.
func (s *system) entries(cell time.Duration) (map[string]value, error) {
	r, err := s.nodes[0].app.do("call", 1, 1, cell.Milliseconds())
	if err != nil {
		return nil, err
	}
	values, err := s.write(group)
	if err != nil {
		return nil, err
	}
	values[read] = value{figure: r.P50, asked: r.Calls, lost: r.Calls - r.Complete}
	return values, nil
}

// writer returns the application that writes entries. The others do not use its node as a contact.
func (s *system) writer() *application { return s.nodes[len(s.nodes)-1].app }

// write writes entries at one node, and waits until all nodes have them.
func (s *system) write(count int) (map[string]value, error) {
	s.runs++
	written, err := s.writer().do("put", s.runs, count, entryPause.Milliseconds())
	if err != nil {
		return nil, err
	}
	nodes, err := s.all("arrived", s.runs)
	if err != nil {
		return nil, err
	}
	acknowledged, arrived := value{asked: count}, value{asked: count}
	for i, began := range written.Times {
		took := time.Duration(0)
		for _, n := range nodes {
			if len(n.Times) <= i || n.Times[i] == 0 {
				took = late
				arrived.lost++
				break
			}
			took = max(took, time.Duration(n.Times[i]-began))
		}
		arrived.samples = append(arrived.samples, milliseconds(took))
		acknowledged.samples = append(acknowledged.samples, milliseconds(time.Duration(written.Took[i])))
	}
	acknowledged.figure, arrived.figure = spreadOf(acknowledged.samples).Median, spreadOf(arrived.samples).Median
	return map[string]value{write: acknowledged, everywhere: arrived}, nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// costs measures the traffic and the memory of entries.
func (r *Results) costs(ctx context.Context, systems []*system) error {
	traffic, err := traffic(ctx, systems)
	if err != nil {
		return err
	}
	for i, s := range systems {
		c := Cost{System: s.name, Nodes: len(s.nodes), Traffic: traffic[i]}
		if c.Memory, err = s.entryMemory(); err != nil {
			return err
		}
		r.Costs = append(r.Costs, c)
	}
	return nil
}

// traffic returns how many bytes a node of each system sends for an entry. It subtracts what the nodes send without entries.
func traffic(ctx context.Context, systems []*system) ([]float64, error) {
	const count, during = 4 * group, 6 * time.Second // writing and distributing the entries takes less
	idle, err := sentDuring(systems, func(*system) error {
		pause(ctx, during)
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	busy, err := sentDuring(systems, func(s *system) error {
		end := time.Now().Add(during)
		s.runs++
		_, err := s.writer().do("put", s.runs, count, entryPause.Milliseconds())
		pause(ctx, time.Until(end))
		return err
	})
	perEntry := make([]float64, len(busy))
	for i := range busy {
		perEntry[i] = float64(busy[i]-idle[i]) / count / float64(len(systems[i].nodes))
	}
	return perEntry, err
}

// sentDuring calls do for all systems at the same time, and returns the bytes that the nodes of each system have sent meanwhile.
func sentDuring(systems []*system, do func(*system) error) ([]int, error) {
	before, err := sentBytes(systems)
	if err != nil {
		return nil, err
	}
	failed := make([]error, len(systems))
	var wg sync.WaitGroup
	for i, s := range systems {
		wg.Go(func() { failed[i] = do(s) })
	}
	wg.Wait()
	after, err := sentBytes(systems)
	for i := range after {
		after[i] -= before[i]
	}
	return after, errors.Join(append(failed, err)...)
}

// sentBytes returns the bytes that all nodes of each system have sent to other nodes.
func sentBytes(systems []*system) ([]int, error) {
	all := make([]int, len(systems))
	for i, s := range systems {
		for _, n := range s.nodes {
			bytes, err := n.sent()
			if err != nil {
				return nil, err
			}
			all[i] += bytes
		}
	}
	return all, nil
}

func (n node) sent() (int, error) {
	if n.local { // the sidecar has also written what the application has read
		sidecar, err := written(n.sidecar.pid)
		app, err2 := haveRead(n.app.pid)
		return sidecar - app, errors.Join(err, err2)
	}
	sum, err := written(n.app.pid)
	if n.sidecar != nil {
		server, err2 := written(n.sidecar.pid)
		return sum + server, errors.Join(err, err2)
	}
	return sum, err
}

// entryMemory writes many entries, and returns by how much the memory of a node with a copy grows for each.
func (s *system) entryMemory() (float64, error) {
	before, err := s.storeMB()
	if err != nil {
		return 0, err
	}
	arrived, err := s.broadcast(filling)
	if err != nil {
		return 0, err
	}
	each := float64(arrived.asked-arrived.lost) / float64(len(s.nodes)) // with many nodes, dskit does not deliver all of them in time
	if each == 0 {
		return 0, fmt.Errorf("%s has delivered none of %d entries", s.name, filling)
	}
	after, err := s.storeMB()
	return (after - before) * 1e6 / each, err
}

// storeMB returns the median memory of the processes that have the entries: sidecars or servers, or applications if there are none.
func (s *system) storeMB() (float64, error) {
	var sidecars, apps []float64
	for _, n := range s.nodes {
		pid, list := n.app.pid, &apps
		if n.sidecar != nil {
			pid, list = n.sidecar.pid, &sidecars
		}
		mb, err := memoryMB(pid, "RssAnon") // without the program itself, of which the kernel can keep any part
		if err != nil {
			return 0, err
		}
		*list = append(*list, mb)
	}
	if len(sidecars) > 0 {
		apps = sidecars
	}
	return spreadOf(apps).Median, nil
}
