package main

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

// A workload is measured with new clusters, in one warm-up and some rounds.
type workload struct {
	name    string
	about   string
	unit    string    // of the figure that is compared; empty if the workload has only facts
	systems []*system // the first one is Starling
	measure measurement

	sizes    []int         // numbers of nodes; nil: defaultSize
	rounds   int           // 0: from roundsMin to roundsMax
	cell     time.Duration // the duration of one measurement; 0: defaultCell
	warmUp   measurement   // nil: the same as in the rounds
	topics   string        // all applications subscribe to these; to topicOfOne, only the last one
	language *language     // of the applications; nil: Go
	guest    bool          // the first node has a further application
	network  network
	age      time.Duration // of the clusters before the warm-up
	silence  time.Duration // before the first round; the warm-up is then as long as the rounds
	once     bool          // one round without a warm-up

	mixed         bool // other traffic needs most of the CPU time, so the page omits it
	firstTreeOnly bool // the releases that -starling compares with lack the feature
}

// A measurement loads one cluster for about the given time.
type measurement func(c *cluster, during time.Duration) (sample, error)

const (
	defaultSize = 10
	closeRounds = 25 // for ratios that vary by a tenth between rounds
	defaultCell = 250 * time.Millisecond
	// distancesKnown is the age at which sidecars have measured their links often enough to know that they are far.
	distancesKnown = 15 * time.Second

	perSecond    = "per second"
	milliseconds = "ms"

	topicOfOne = "one"
	small      = load.Small
	typical    = load.Typical
	kib        = 1 << 10
	mib        = 1 << 20
)

var (
	withNATS   = []*system{starling, nats}
	withRedis  = []*system{starling, redis}
	withErlang = []*system{starling, nats, erlang}

	rooms      = topicList("room", 100)
	timedRooms = topicList(load.Timed, 100)
	twoTopics  = topicList("pair", 2)

	near = network{roundTrip: 20 * time.Millisecond}
	far  = network{roundTrip: 80 * time.Millisecond}

	regions = network{hasRegions: true}
)

var (
	manyTopics = workload{
		name: "topics", about: "100 topics",
		unit: perSecond, systems: withNATS, topics: rooms, measure: toAll("publish", rooms, typical),
	}
	inTurn = workload{
		name: "two-topics", about: "two topics in turn, 32 bytes",
		unit: perSecond, systems: withNATS, topics: twoTopics, measure: toAll("publish", twoTopics, small),
	}
	headers = workload{
		name: "header", about: "one topic, a different header on each message",
		unit: perSecond, systems: withNATS, topics: load.All, measure: toAll("traced", load.All, typical),
	}
)

// published are the workloads of docs/reference/benchmarks-speed.md, in its order. Together they take about
// twelve minutes on two cores.
var published = []workload{
	{name: "typical", about: "100 topics, a different header on each message",
		unit: perSecond, systems: withNATS, topics: rooms, measure: toAll("traced", rooms, typical)},
	manyTopics,
	inTurn,
	headers,
	{name: "one-topic", about: "one topic",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(typical)},
	{name: "publish-64k", about: "one topic, 64 KiB",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(64 * kib)},
	{name: "plain", about: "a plain publish in a loop",
		unit: perSecond, systems: withRedis, topics: load.All, measure: toAll("plain", load.All, typical)},
	{name: "many-80ms", about: "one topic, round trip 80 ms",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(typical),
		network: far, cell: time.Second},
	{name: "subscriber-80ms", about: "one topic with one subscriber, round trip 80 ms",
		unit: perSecond, systems: withNATS, topics: topicOfOne, measure: toSubscriber,
		network: far, cell: time.Second},
	manyTopics.in(python, "Python", "python"),
	inTurn.in(python, "Python", "python-two-topics"),
	headers.in(python, "Python", "python-header"),
	manyTopics.in(nodeJS, "Node", "node"),
	inTurn.in(nodeJS, "Node", "node-two-topics"),
	headers.in(nodeJS, "Node", "node-header"),
	{name: "call-1m", about: "calls of 1 MiB to one node",
		unit: perSecond, systems: withNATS, measure: callRate(call, 1, mib)},

	{name: "call", about: "a call to one node",
		unit: milliseconds, systems: withNATS, measure: callTime(call)},
	{name: "multicall-20ms", about: "a multicall, round trip 20 ms",
		unit: milliseconds, systems: withNATS, measure: callTime(multicall), network: near},
	{name: "forwarded", about: "a multicall to HTTP endpoints",
		unit: milliseconds, systems: []*system{forwarding, httpLoop}, measure: callTime(multicall)},
	{name: "message-20ms", about: "a message reaches all nodes, round trip 20 ms",
		unit: milliseconds, systems: withNATS, topics: load.Timed, measure: singleMessages, network: near},
	{name: "message-20ms-30", about: "a message reaches 30 nodes, round trip 20 ms",
		unit: milliseconds, systems: withNATS, topics: load.Timed, measure: rareMessages, network: near,
		sizes: []int{30}, cell: 500 * time.Millisecond, age: distancesKnown},
	{name: "message-regions", about: "a message reaches 30 nodes in three regions",
		unit: milliseconds, systems: withNATS, topics: load.Timed, measure: fromEachRegion(separateMessages),
		network: regions, sizes: []int{30}, cell: 500 * time.Millisecond, age: distancesKnown,
		warmUp: fromEachRegion(untilConnected(separateMessages))},
	{name: "multicall-regions", about: "a multicall to 30 nodes in three regions",
		unit: milliseconds, systems: withNATS, measure: fromEachRegion(callTime(multicall)),
		network: regions, sizes: []int{30}, cell: 500 * time.Millisecond,
		warmUp: fromEachRegion(untilConnected(callTime(multicall)))},
	{name: "steady", about: "500 messages per second on 100 topics, p99",
		unit: milliseconds, systems: withNATS, topics: timedRooms, measure: steady, cell: time.Second},
	{name: "beside-slow", about: "a message next to a topic with a slow subscriber, p99",
		unit: milliseconds, systems: withRedis, topics: load.Timed, measure: besideSlow,
		sizes: []int{3}, cell: time.Second, warmUp: singleMessages, mixed: true},
	{name: "write-beside-slow", about: "a write next to a topic with a slow subscriber, p99",
		unit: milliseconds, systems: []*system{starlingState, redisState}, measure: besideSlow,
		sizes: []int{3}, cell: time.Second, warmUp: singleMessages, mixed: true},
	{name: "skip", about: "a message of 8 KiB in a topic whose slow subscriber skips, p99",
		unit: milliseconds, systems: []*system{skipping, redis}, topics: load.Timed, measure: besideSkipping,
		sizes: []int{3}, cell: time.Second, warmUp: singleMessages, mixed: true, guest: true, firstTreeOnly: true},
	{name: "write", about: "a write reaches all nodes",
		unit: milliseconds, systems: []*system{starlingState, natsKV, dskit}, measure: writes,
		cell: 500 * time.Millisecond},

	{name: "presence", about: "one node holds many entries",
		systems: []*system{starlingState}, measure: presence, sizes: []int{3}},
	{name: "memory", about: "bursts of messages and calls of up to 1 MiB",
		systems: []*system{starling}, topics: load.All, measure: memoryAfterBursts, once: true},
}

// unpublished workloads run only if -workloads names them. They help to compare two source trees.
var unpublished = []workload{
	// The benchmark of sizes publishes what these four measure.
	{name: "callers", about: "multicalls, 16 callers",
		unit: perSecond, systems: withErlang, measure: callRate(multicall, 16, small)},
	{name: "multicall", about: "a multicall",
		unit: milliseconds, systems: []*system{starling, nats, erlang, serf}, measure: callTime(multicall)},
	{name: "message", about: "a message reaches all nodes",
		unit: milliseconds, systems: withNATS, topics: load.Timed, measure: singleMessages},
	{name: "large", about: "a large cluster without applications",
		systems: []*system{watched}, measure: largeCluster, sizes: []int{100}, once: true, cell: 10 * time.Second},

	{name: "message-100", about: "a message reaches 100 nodes, ten per second",
		unit: milliseconds, systems: withNATS, topics: load.Timed, measure: separateMessages,
		sizes: []int{100}, cell: time.Second},
	{name: "many-20ms-30", about: "one topic among 30 nodes, round trip 20 ms",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(typical), network: near,
		sizes: []int{30}, cell: time.Second, age: distancesKnown},
	{name: "sustained", about: "one topic, 32 bytes, for 10 s",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(small), rounds: 2, cell: 10 * time.Second},
	{name: "publish", about: "one topic, 32 bytes",
		unit: perSecond, systems: withErlang, topics: load.All, measure: oneTopic(small)},
	{name: "publish-1k", about: "one topic, 1 KiB",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(kib)},
	{name: "publish-1m", about: "one topic, 1 MiB",
		unit: perSecond, systems: withNATS, topics: load.All, measure: oneTopic(mib)},
	{name: "subscriber", about: "one topic with one subscriber",
		unit: perSecond, systems: withNATS, topics: topicOfOne, measure: toSubscriber},
	{name: "cast", about: "casts of 32 bytes to one node",
		unit: perSecond, systems: withNATS, measure: casts},
	{name: "all-publish", about: "messages of 32 bytes from all to all",
		unit: perSecond, systems: withNATS, topics: load.All, measure: allPublish},
	{name: "callers-one", about: "calls to one node, 16 callers",
		unit: perSecond, systems: withNATS, measure: callRate(call, 16, small)},
	{name: "call-64k", about: "calls of 64 KiB to one node",
		unit: perSecond, systems: withNATS, measure: callRate(call, 1, 64*kib), rounds: closeRounds},
	{name: "multicall-64k", about: "multicalls of 64 KiB",
		unit: perSecond, systems: withNATS, measure: callRate(multicall, 1, 64*kib)},
	{name: "multicall-1m", about: "multicalls of 1 MiB",
		unit: perSecond, systems: withNATS, measure: callRate(multicall, 1, mib)},
	{name: "embedded", about: "a multicall of embedded nodes",
		unit: milliseconds, systems: []*system{embedded, erlang}, measure: callTime(multicall)},
	{name: "rare", about: "the first multicall after a minute of silence",
		unit: milliseconds, systems: withNATS, measure: rareCall, sizes: []int{20}, rounds: 7, silence: time.Minute},
	{name: "beside-bulk", about: "a call during calls of 1 MiB, at 100 Mbit/s",
		unit: milliseconds, systems: []*system{starling, natsOnEachNode}, measure: besideBulk,
		sizes: []int{2}, cell: 1500 * time.Millisecond, mixed: true, guest: true, network: network{shaped: true}},
	{name: "slow-20", about: "transfers of 4 MB for each node, at 20 Mbit/s with a round trip of 100 ms",
		systems: []*system{watched}, measure: slowTransfers(4_000_000), sizes: []int{4}, once: true,
		network: network{roundTrip: 100 * time.Millisecond, mbits: 20}},
	{name: "slow-2", about: "transfers of 2 MB for each node, at 2 Mbit/s with a round trip of 100 ms",
		systems: []*system{watched}, measure: slowTransfers(2_000_000), sizes: []int{4}, once: true,
		network: network{roundTrip: 100 * time.Millisecond, mbits: 2}},
	{name: "multicall-1ms", about: "a multicall, round trip 1 ms",
		unit: milliseconds, systems: withNATS, measure: callTime(multicall), network: network{roundTrip: time.Millisecond}},
	{name: "multicall-2ms", about: "a multicall, round trip 2 ms",
		unit: milliseconds, systems: withNATS, measure: callTime(multicall),
		network: network{roundTrip: 2 * time.Millisecond}},
	{name: "copies", about: "all nodes publish 50 messages per second",
		systems: []*system{starling}, topics: load.All, measure: copies, cell: time.Second},
}

var workloads = slices.Concat(published, unpublished)

// in returns the workload with all applications in another language. Ten of them would need most of the time of a run
// to start and to warm up.
func (w workload) in(l *language, title, name string) workload {
	w.name, w.about = name, title+": "+w.about
	w.language, w.cell, w.sizes = l, l.cell, []int{3}
	return w
}

func (w workload) nodes() []int {
	if w.sizes == nil {
		return []int{defaultSize}
	}
	return w.sizes
}

func (w workload) is(other workload) bool { return w.name == other.name }

func findWorkload(name string) (workload, bool) {
	if i := slices.IndexFunc(workloads, workload{name: name}.is); i >= 0 {
		return workloads[i], true
	}
	return workload{}, false
}

// topicList returns the names of topics, as an order has them.
func topicList(prefix string, count int) string {
	names := make([]string, count)
	for i := range names {
		names[i] = prefix + "." + strconv.Itoa(i)
	}
	return strings.Join(names, ",")
}
