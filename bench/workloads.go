package main

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

// A workload is measured with new clusters, in one warm-up and some rounds.
type workload struct {
	name    string
	about   string
	unit    string // of the figure that is compared; empty if the workload has only facts
	sizes   []int
	systems []*system // the first one is Starling
	measure measurement

	rounds  int           // 0: defaultRounds
	cell    time.Duration // the duration of one measurement; 0: defaultCell
	topic   string        // all applications subscribe to it; to topicOfOne, only the last one
	guest   *guest        // a further application on the first node
	shaped  bool          // the connections between the nodes share 100 Mbit/s
	silence time.Duration // before the first round; the warm-up is then as long as the rounds
	once    bool          // one round without a warm-up
}

// A measurement loads one cluster for about the given time.
type measurement func(c *cluster, during time.Duration) (sample, error)

const (
	defaultRounds = 9
	closeRounds   = 25 // for ratios that vary by a tenth between rounds
	defaultCell   = 250 * time.Millisecond

	perSecond    = "per second"
	milliseconds = "ms"

	topicOfOne = "one"
	small      = load.Small
	kib        = 1 << 10
	mib        = 1 << 20
)

var (
	ten      = []int{10}
	bySize   = []int{3, 10, 32}
	withNATS = []*system{starling, nats}
)

// workloads are in the order of the report.
var workloads = []workload{
	{name: "sustained", about: "messages to all, for 10 s", unit: perSecond, sizes: bySize, systems: withNATS,
		topic: load.All, measure: toAll(small), rounds: 2, cell: 10 * time.Second},
	{name: "publish", about: "messages to all, in bursts", unit: perSecond, sizes: ten, systems: []*system{starling, nats, erlang}, topic: load.All, measure: toAll(small)},
	{name: "publish-1k", about: "messages of 1 KiB to all", unit: perSecond, sizes: ten, systems: withNATS, topic: load.All, measure: toAll(kib)},
	{name: "publish-64k", about: "messages of 64 KiB to all", unit: perSecond, sizes: ten, systems: withNATS, topic: load.All, measure: toAll(64 * kib), rounds: closeRounds},
	{name: "publish-1m", about: "messages of 1 MiB to all", unit: perSecond, sizes: ten, systems: withNATS, topic: load.All, measure: toAll(mib), rounds: 5},
	{name: "subscriber", about: "messages to a topic with one subscriber", unit: perSecond, sizes: bySize, systems: withNATS, topic: topicOfOne, measure: toSubscriber},
	{name: "cast", about: "casts to one node", unit: perSecond, sizes: ten, systems: withNATS, measure: casts},
	{name: "all-publish", about: "messages from all to all", unit: perSecond, sizes: ten, systems: withNATS, topic: load.All, measure: allPublish, rounds: 5},
	{name: "python", about: "messages from Python to one subscriber", unit: perSecond, sizes: []int{3}, systems: withNATS, topic: topicOfOne, guest: python, measure: fromGuest},
	{name: "node", about: "messages from Node to one subscriber", unit: perSecond, sizes: []int{3}, systems: withNATS, topic: topicOfOne, guest: nodeJS, measure: fromGuest},

	{name: "callers", about: "multicalls, 16 callers", unit: perSecond, sizes: ten, systems: []*system{starling, nats, erlang}, measure: callRate(multicall, 16, small)},
	{name: "callers-one", about: "calls to one node, 16 callers", unit: perSecond, sizes: ten, systems: withNATS, measure: callRate(call, 16, small)},
	{name: "call-64k", about: "calls of 64 KiB to one node", unit: perSecond, sizes: ten, systems: withNATS, measure: callRate(call, 1, 64*kib), rounds: closeRounds},
	{name: "call-1m", about: "calls of 1 MiB to one node", unit: perSecond, sizes: ten, systems: withNATS, measure: callRate(call, 1, mib), rounds: closeRounds},
	{name: "multicall-64k", about: "multicalls of 64 KiB", unit: perSecond, sizes: ten, systems: withNATS, measure: callRate(multicall, 1, 64*kib)},
	{name: "multicall-1m", about: "multicalls of 1 MiB", unit: perSecond, sizes: ten, systems: withNATS, measure: callRate(multicall, 1, mib)},

	{name: "call", about: "a call to one node", unit: milliseconds, sizes: ten, systems: withNATS, measure: callTime(call)},
	{name: "multicall", about: "a multicall", unit: milliseconds, sizes: bySize, systems: []*system{starling, nats, erlang, serf}, measure: callTime(multicall)},
	{name: "embedded", about: "a multicall of embedded nodes", unit: milliseconds, sizes: ten, systems: []*system{embedded, erlang}, measure: callTime(multicall)},
	{name: "forwarded", about: "a multicall to HTTP endpoints", unit: milliseconds, sizes: ten, systems: []*system{forwarding, httpLoop, plain}, measure: callTime(multicall), rounds: 41},
	{name: "rare", about: "the first multicall after a minute of silence", unit: milliseconds, sizes: []int{20}, systems: withNATS, measure: rareCall, rounds: 7, silence: time.Minute},
	{name: "beside-bulk", about: "a call during calls of 1 MiB, at 100 Mbit/s", unit: milliseconds, sizes: []int{2}, systems: withNATS,
		guest: secondApp, shaped: true, measure: besideBulk, rounds: 3, cell: 1500 * time.Millisecond},
	{name: "message", about: "a message reaches all nodes", unit: milliseconds, sizes: ten, systems: withNATS, topic: load.Timed, measure: singleMessages},
	{name: "beside-slow", about: "a message beside a topic with a slow subscriber, p99", unit: milliseconds, sizes: []int{3},
		systems: []*system{starling, redis}, topic: load.Timed, measure: besideSlow, rounds: 5, cell: 2 * time.Second},
	{name: "write-beside-slow", about: "a write during such a topic, p99", unit: milliseconds, sizes: []int{3},
		systems: []*system{starlingState}, measure: besideSlow, rounds: 5, cell: 2 * time.Second},
	{name: "write", about: "a write reaches all nodes", unit: milliseconds, sizes: []int{10, 64}, systems: []*system{starlingState, natsKV, dskit},
		measure: writes, rounds: 5, cell: time.Second},

	{name: "copies", about: "all nodes publish 50 messages per second", sizes: ten, systems: []*system{starling}, topic: load.All, measure: copies, rounds: 3, cell: time.Second},
	{name: "memory", about: "bursts of messages and calls of up to 1 MiB", sizes: ten, systems: withNATS, topic: load.All, measure: memoryAfterBursts, once: true},
	{name: "large", about: "a large cluster without applications", sizes: []int{200}, systems: []*system{watched}, measure: largeCluster, once: true, cell: 10 * time.Second},
}

func findWorkload(name string) (workload, bool) {
	if i := slices.IndexFunc(workloads, func(w workload) bool { return w.name == name }); i >= 0 {
		return workloads[i], true
	}
	return workload{}, false
}
