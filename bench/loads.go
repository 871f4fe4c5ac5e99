package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

// A sample is the result of one measurement.
type sample struct {
	figure     float64
	operations int     // calls, messages or writes
	lost       int     // calls without all replies, or deliveries that are missing
	p99        float64 // of the times whose median is the figure, if there are any
	facts      []Fact
}

// finite reports whether all values are numbers. A division by zero in a measurement yields none.
func (s sample) finite() bool {
	sum := s.figure
	for _, f := range s.facts {
		sum += f.Value
	}
	return !math.IsNaN(sum) && !math.IsInf(sum, 0)
}

// A target returns the target of a call, and the number of replies.
type target func(c *cluster) (to string, replies int)

func multicall(c *cluster) (string, int) { return load.All, len(c.nodes) }

// call selects the last node, which is no contact of the others.
func call(c *cluster) (string, int) { return nodeName(len(c.nodes) - 1), 1 }

func callRate(t target, callers, size int) measurement {
	return func(c *cluster, during time.Duration) (sample, error) {
		to, replies := t(c)
		r, err := c.apps[0].do("call", to, replies, callers, size, during.Milliseconds())
		return sample{figure: float64(r.Complete) / r.Seconds, operations: r.Count, lost: r.Count - r.Complete}, err
	}
}

func callTime(t target) measurement {
	return func(c *cluster, during time.Duration) (sample, error) {
		to, replies := t(c)
		return timeOfCalls(c.apps[0].do("call", to, replies, 1, small, during.Milliseconds()))
	}
}

func timeOfCalls(r load.Result, err error) (sample, error) {
	return sample{figure: r.P50, operations: r.Count, lost: r.Count - r.Complete}, err
}

// rareCall makes one call. Each round has another caller, so that one silence serves all rounds. A caller's previous call was in the
// warm-up.
func rareCall(c *cluster, _ time.Duration) (sample, error) {
	caller := c.apps[len(c.apps)-1-c.round%len(c.apps)]
	return timeOfCalls(caller.do("call", load.All, len(c.nodes), 1, small, 0))
}

// besideBulk makes small calls while another application on the same node keeps two large calls to the same target open.
func besideBulk(c *cluster, during time.Duration) (sample, error) {
	const lead = 200 * time.Millisecond // for the large calls to fill the queues
	to, _ := call(c)
	var bulk load.Result
	var bulkErr error
	var wg sync.WaitGroup
	wg.Go(func() { bulk, bulkErr = c.guest.do("call", to, 1, 2, mib, (during + lead).Milliseconds()) })
	time.Sleep(lead)
	s, err := timeOfCalls(c.apps[0].do("call", to, 1, 1, small, during.Milliseconds(), 1))
	wg.Wait()
	s.lost += bulk.Count - bulk.Complete
	s.facts = []Fact{{"payloads of the large calls, Mbit/s", float64(bulk.Complete) * 2 * mib * 8 / 1e6 / bulk.Seconds}}
	return s, errors.Join(err, bulkErr)
}

// A burst is a stream of messages.
type burst struct {
	senders, receivers []*application
	order, to          string
	size               int
	limits             []any // the arguments PAUSE and MOST, which only the applications in Go accept
}

// send sends for some time. The measurement lasts until all receivers have all messages.
func (b burst) send(c *cluster, during time.Duration) (sample, error) {
	c.runs++
	run, began := c.runs%256, time.Now()
	sent, err := doAll(b.senders, b.order, append([]any{b.to, run, b.size, during.Milliseconds()}, b.limits...)...)
	if err != nil {
		return sample{}, err
	}
	messages := 0
	for _, r := range sent {
		messages += r.Count
	}
	received, err := doAll(b.receivers, "await", run, messages)
	if err != nil {
		return sample{}, err
	}
	return deliveryRate(began, messages, received)
}

// deliveryRate returns the messages per second that the average receiver got. Lost messages do not count.
func deliveryRate(began time.Time, messages int, received []load.Result) (sample, error) {
	s := sample{operations: messages}
	arrived, last := 0, int64(0)
	for _, r := range received {
		if r.Count > messages {
			return s, fmt.Errorf("an application has received %d of %d messages, so some arrived twice", r.Count, messages)
		}
		arrived, last = arrived+r.Count, max(last, r.Last)
	}
	s.lost = messages*len(received) - arrived
	s.figure = float64(arrived) / float64(len(received)) / time.Unix(0, last).Sub(began).Seconds()
	return s, nil
}

// toAll sends from the first node to topics that all nodes subscribe to.
func toAll(order, topics string, size int) measurement {
	return func(c *cluster, during time.Duration) (sample, error) {
		return burst{c.apps[:1], c.apps, order, topics, size, nil}.send(c, during)
	}
}

func oneTopic(size int) measurement { return toAll("publish", load.All, size) }

func toSubscriber(c *cluster, during time.Duration) (sample, error) {
	return burst{c.apps[:1], c.lastApp(), "publish", topicOfOne, typical, nil}.send(c, during)
}

func casts(c *cluster, during time.Duration) (sample, error) {
	to, _ := call(c)
	return burst{c.apps[:1], c.lastApp(), "cast", to, small, nil}.send(c, during)
}

// allPublish limits the number of messages. Otherwise the buffers of all publishers accept in a moment what takes many seconds to deliver.
func allPublish(c *cluster, during time.Duration) (sample, error) {
	most := int(600_000*during.Seconds()) / len(c.apps)
	return burst{c.apps, c.apps, "publish", load.All, small, []any{0, most}}.send(c, during)
}

// copies counts how often a message is sent between nodes. The publishers pause, so that a frame has one message and no batch.
func copies(c *cluster, during time.Duration) (sample, error) {
	before, err := c.metric(gossipSent)
	s, err2 := burst{c.apps, c.apps, "publish", load.All, small, []any{20}}.send(c, during)
	after, err3 := c.metric(gossipSent)
	s.facts = []Fact{{"copies sent for each message", (after - before) / float64(s.operations)}}
	return s, errors.Join(err, err2, err3)
}

func memoryAfterBursts(c *cluster, during time.Duration) (sample, error) {
	const rest = 10 * time.Second
	var sum sample
	for _, m := range []measurement{
		callRate(call, 1, mib), callRate(multicall, 1, mib), oneTopic(mib), oneTopic(kib), casts, allPublish, oneTopic(small),
	} {
		s, err := m(c, during)
		if err != nil {
			return sum, err
		}
		sum.operations, sum.lost = sum.operations+s.operations, sum.lost+s.lost
	}
	after, peak, err := c.memory()
	time.Sleep(rest)
	later, _, err2 := c.memory()
	sum.facts = []Fact{{"largest private memory at the peak, MiB", peak}, {"after the last burst, MiB", after}, {"10 s later, MiB", later}}
	return sum, errors.Join(err, err2)
}

func singleMessages(c *cluster, during time.Duration) (sample, error) {
	s, _, err := c.put(during, 5*time.Millisecond, typical)
	return s, err
}

// rareMessages has longer pauses than singleMessages, so that the processes of a large cluster find an idle core.
func rareMessages(c *cluster, during time.Duration) (sample, error) {
	s, _, err := c.put(during, 25*time.Millisecond, typical)
	return s, err
}

// separateMessages lets each message reach 100 nodes on two cores before the next one leaves. Messages that queue up
// share their writes, so their CPU time would depend on the length of the queues.
func separateMessages(c *cluster, during time.Duration) (sample, error) {
	s, _, err := c.put(during, 100*time.Millisecond, typical)
	return s, err
}

// steady publishes at a fixed rate. Its figure is the p99 of the time until all nodes have a message.
func steady(c *cluster, during time.Duration) (sample, error) {
	// With more, a system would use over half of two slow cores, and the figure would measure their queue.
	const rate = 500
	c.runs++
	sent, err := c.apps[0].do("steady", timedRooms, c.runs, max(1, int(rate*during.Seconds())), rate)
	if err != nil {
		return sample{}, err
	}
	received, err := doAll(c.apps, "arrived", c.runs)
	s := arrivalTime(sent.Times, received)
	// A system that falls behind delivers the last messages much later than a typical one.
	end := arrivalTimeFrom(len(sent.Times)*9/10, sent.Times, received)
	s.facts = []Fact{{"median, ms", s.figure}, {"median of the last tenth, ms", end.figure}}
	s.figure = s.p99
	return s, err
}

// A slow subscriber takes 100 KiB per second, and its topic gets 2 MiB.
const (
	slowRate   = 100 * kib
	floodSize  = 8 * kib
	floodPause = 4 * time.Millisecond
)

// besideSlow measures single messages or writes while their publisher also floods a topic with a slow subscriber.
// Before that, it measures them alone.
func besideSlow(c *cluster, during time.Duration) (sample, error) {
	const pause, fillTime = 5 * time.Millisecond, 2 * time.Second
	alone, _, err := c.put(during, pause, typical)
	_, err2 := c.apps[0].do("slow", load.Slow, slowRate)
	_, err3 := c.lastApp()[0].do("flood", floodSize, floodPause.Milliseconds())
	time.Sleep(fillTime)
	s, _, err4 := c.put(during, pause, typical)
	_, err5 := doAll(c.apps, "stop")
	return withAndWithout(s, alone), cmp.Or(err, err2, err3, err4, err5)
}

// besideSkipping measures the healthy subscribers of a topic that also has a slow one. Before that, it measures them
// alone.
func besideSkipping(c *cluster, during time.Duration) (sample, error) {
	const fillTime = 800 * time.Millisecond // for 50 MiB, which is more than the queues of a subscriber hold
	alone, _, err := c.put(during, floodPause, floodSize)
	_, err2 := c.guest.do("slow", load.Timed, slowRate)
	_, _, err3 := c.put(fillTime, time.Millisecond, 64*kib)
	s, _, err4 := c.put(during, floodPause, floodSize)
	_, err5 := c.guest.do("stop")
	return withAndWithout(s, alone), cmp.Or(err, err2, err3, err4, err5)
}

func withAndWithout(with, without sample) sample {
	return sample{
		figure:     with.p99,
		operations: with.operations + without.operations,
		lost:       with.lost + without.lost,
		facts:      []Fact{{"without the slow subscriber, ms", without.p99}},
	}
}

// writes puts entries with pauses, so that the system has no other work, and then reads one of them again and again.
func writes(c *cluster, during time.Duration) (sample, error) {
	s, acknowledged, err := c.put(during, 50*time.Millisecond, small)
	if err != nil {
		return s, err
	}
	reads, err := c.apps[0].do("call", load.All, 1, 1, 0, 2)
	s.facts = []Fact{{"a write is acknowledged, µs", 1000 * acknowledged}, {"a read, µs", 1000 * reads.P50}}
	return s, err
}

// presence compares the CPU time of all processes for two numbers of entries, which one node holds one after the other.
func presence(c *cluster, _ time.Duration) (sample, error) {
	const deletionTime = 100 * time.Millisecond // for all nodes
	var sum sample
	for _, count := range []int{1000, 10_000} {
		use, err := c.cpuDuring(func() error {
			s, _, err := c.putSome(count, 0, small)
			sum.operations, sum.lost = sum.operations+s.operations, sum.lost+s.lost
			return err
		})
		_, err2 := c.lastApp()[0].do("delete", count)
		if err := cmp.Or(err, err2); err != nil {
			return sum, err
		}
		time.Sleep(deletionTime)
		name := fmt.Sprintf("CPU time for %s entries, ms", figure(float64(count)))
		sum.facts = append(sum.facts, Fact{name, 1000 * (use.sidecars + use.apps).Seconds()})
	}
	sum.facts = append(sum.facts, Fact{ratioFact, sum.facts[1].Value / sum.facts[0].Value})
	return sum, nil
}

// put writes entries or single messages at the last node. It also returns the median time until the system acknowledged one.
func (c *cluster) put(during, pause time.Duration, size int) (s sample, acknowledged float64, err error) {
	return c.putSome(max(1, int(during/pause)), pause, size)
}

func (c *cluster) putSome(count int, pause time.Duration, size int) (s sample, acknowledged float64, err error) {
	c.runs++
	sent, err := c.lastApp()[0].do("put", c.runs, count, size, pause.Milliseconds())
	if err != nil {
		return s, 0, err
	}
	received, err := doAll(c.apps, "arrived", c.runs)
	return arrivalTime(sent.Times, received), sent.P50, err
}

// arrivalTime returns the median time until the last receiver has a message. A missing delivery counts with the time load.Quiet.
func arrivalTime(sent []int64, received []load.Result) sample {
	return arrivalTimeFrom(0, sent, received)
}

// arrivalTimeFrom ignores the messages before the one with the number first.
func arrivalTimeFrom(first int, sent []int64, received []load.Result) sample {
	s := sample{operations: len(sent) - first}
	var times []float64
	for i := first; i < len(sent); i++ {
		var took time.Duration
		for _, r := range received {
			if i < len(r.Times) && r.Times[i] != 0 {
				took = max(took, time.Duration(r.Times[i]-sent[i]))
			} else {
				took = max(took, load.Quiet)
				s.lost++
			}
		}
		times = append(times, 1000*took.Seconds())
	}
	s.figure, s.p99 = quantile(times, 0.5), quantile(times, 0.99)
	return s
}

// doAll sends an order to applications at the same time.
func doAll(apps []*application, order string, arguments ...any) ([]load.Result, error) {
	results, failed := make([]load.Result, len(apps)), make([]error, len(apps))
	var wg sync.WaitGroup
	for i, a := range apps {
		wg.Go(func() { results[i], failed[i] = a.do(order, arguments...) })
	}
	wg.Wait()
	return results, cmp.Or(failed...)
}
