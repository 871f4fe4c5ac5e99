package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"time"

	"github.com/starlingmesh/starling/bench/features"
	"github.com/starlingmesh/starling/bench/process"
)

// An agent obeys the orders of package features.
type agent interface {
	obey(features.Order) error
	cpu() (time.Duration, error) // so far
	stop()
}

// A processAgent is a program in apps/features.
type processAgent struct{ *application }

func (a processAgent) obey(o features.Order) error {
	_, err := a.do(o.Operation, o.Arguments()...)
	return err
}

func (a processAgent) cpu() (time.Duration, error) { return cpuSum([]*process.Child{a.Child}) }

func (a processAgent) stop() { a.Kill() }

// cpuSum returns the CPU time of all these processes together.
func cpuSum(processes []*process.Child) (sum time.Duration, err error) {
	times, err := cpuTime(processes)
	for _, t := range times {
		sum += t
	}
	return sum, err
}

// A stage is a cluster with one count of items, and the agents on its nodes. Its methods keep the first error in the
// field failed, and then do nothing.
type stage struct {
	*cluster
	count   int
	goAgent string // its binary

	agents  map[place]agent
	given   map[given]bool
	written map[string]int // the number of puts to each bucket
}

type place struct {
	program program
	node    int
}

type given struct {
	to    agent
	order features.Order
}

func startStage(l *lab, c *cluster, count int, goAgent string) *stage {
	c.lab = l
	c.hosts = l.hosts(stageNodes)
	c.nodes = make([]node, stageNodes)
	c.failed = c.start(c)
	return &stage{
		cluster: c, count: count, goAgent: goAgent,
		agents: map[place]agent{}, given: map[given]bool{}, written: map[string]int{},
	}
}

// agent returns the agent of a program on a node, and starts it if necessary.
func (s *stage) agent(p program, node int) agent {
	at := place{p, node}
	if s.failed != nil || s.agents[at] != nil {
		return s.agents[at]
	}
	if p == inCommand {
		s.agents[at] = &commandAgent{cluster: s.cluster, node: node}
		return s.agents[at]
	}
	app, err := s.lab.startApplication(s.file(node, fmt.Sprintf(".%s.log", p)), s.env, p.command(s, node))
	if s.failed = err; err == nil {
		s.agents[at] = processAgent{app}
	}
	return s.agents[at]
}

// stopAgents ends all agents, and with them their names and mirrors.
func (s *stage) stopAgents() {
	for _, a := range s.agents {
		a.stop()
	}
	clear(s.agents)
}

func valueFile(l *lab, value features.Value) string { return filepath.Join(l.dir, value.Name) }

func (s *stage) order(operation, name string, value features.Value, count, items int) features.Order {
	return features.Order{Operation: operation, Name: name, File: valueFile(s.lab, value), Count: count, Items: items}
}

func (s *stage) tell(a agent, order features.Order) {
	if s.failed != nil {
		return
	}
	if err := a.obey(order); err != nil {
		s.failed = cmp.Or(s.ended(), err)
	}
}

// once gives an order, unless the agent has already got it for another case.
func (s *stage) once(a agent, order features.Order) {
	if !s.given[given{a, order}] {
		s.given[given{a, order}] = true
		s.tell(a, order)
	}
}

// handlers returns the handlers of a way, after each has obeyed the order.
func (s *stage) handlers(w way, order features.Order) (all []agent) {
	for _, node := range handlerNodes {
		handler := s.agent(w.handlers, node)
		s.once(handler, order)
		all = append(all, handler)
	}
	return all
}

// put continues after the previous put to the bucket, so that each write changes an entry.
func (s *stage) put(writer agent, order features.Order) {
	order.First = s.written[order.Name]
	s.written[order.Name] += order.Count
	s.tell(writer, order)
}

// fill creates the entries of a bucket on the caller's node, unless they exist.
func (s *stage) fill(bucket string, value features.Value, entries int) {
	if s.written[bucket] == 0 {
		s.put(s.agent(inGo, callerNode), s.order("put", bucket, value, entries, entries))
	}
}

// watch lets an agent open mirrors of a bucket, and waits until they have its entries.
func (s *stage) watch(watcher agent, bucket string, mirrors, entries int) {
	s.tell(watcher, s.order("watch", bucket, features.Small, mirrors, entries))
	s.tell(watcher, s.order("await", bucket, features.Small, mirrors*entries, 0))
}
