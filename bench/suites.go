package main

import "slices"

// A suite is a group of workloads that are measured together, with the same systems and numbers of nodes.
type suite struct {
	name      string
	workloads []string
	sizes     []int
	rounds    int
	systems   []system // without Starling
}

// Names of suites. They are arguments of Starling's application.
const (
	calls = "calls"
	state = "state" // also the name of its only workload
)

// Workloads of the suite for calls. Payloads have load.Size bytes.
const (
	latency   = "latency"   // median time of a call to all nodes, with one caller
	rate      = "rate"      // complete calls to all nodes per second, with many callers
	broadcast = "broadcast" // messages per second from one publisher, until the applications on all nodes have all
)

// Results of the workload for the replicated state. Values have load.Size bytes.
const (
	read       = "read"       // median time of a read of one entry
	write      = "write"      // median time until the system has acknowledged an entry
	everywhere = "everywhere" // median time until the applications on all nodes have an entry
)

var (
	workloadNames = []string{latency, rate, broadcast, forwarded, state}
	programs      = []string{"floor", "erlang", "nats", "serf", "dskit"}
)

const (
	natsServer = "github.com/nats-io/nats-server/v2"
	everyNode  = 1 << 10
	replicas   = 3
)

func suites() []suite {
	return []suite{
		{name: calls, workloads: []string{latency, rate, broadcast}, sizes: []int{3, 10, 32}, rounds: 30, systems: []system{
			{name: "floor", program: "floor", start: floor},
			{name: "Erlang", program: "erlang", start: erlang},
			{name: "NATS", program: "nats", module: natsServer, start: nats("server", "app", everyNode)},
			{name: "Serf", program: "serf", module: "github.com/hashicorp/serf", start: serf, slow: true},
		}},
		{name: forwarded, workloads: []string{forwarded}, sizes: []int{10}, rounds: 30},
		{name: state, workloads: []string{state}, sizes: []int{10, 64}, rounds: 10, systems: []system{
			{name: "NATS KV", program: "nats", module: natsServer, start: nats("store", "state", replicas)},
			{name: "dskit", program: "dskit", module: "github.com/grafana/dskit", start: dskit},
		}},
	}
}

// of returns the options for a suite. It has no workloads if none of this suite is selected.
func (o options) of(s suite) options {
	o.workloads = slices.DeleteFunc(slices.Clone(o.workloads), func(w string) bool { return !slices.Contains(s.workloads, w) })
	if len(o.sizes) == 0 {
		o.sizes = s.sizes
	}
	if o.rounds == 0 {
		o.rounds = s.rounds
	}
	return o
}
