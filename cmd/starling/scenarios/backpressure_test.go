package scenarios

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/race"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// Together, many large messages are twice what a subscriber and its sidecar can hold with smallQueues.
	large, many = 64 << 10, 256
	smallQueues = "api: {event_bytes: 4MiB, queue_bytes: 8MiB}"
	// stall is the longest time for which a receiver that hangs may delay a sender.
	stall = 1500 * time.Millisecond
)

// plenty is a number of large messages for which a sender must wait several times. With the race detector, which is slow for each byte,
// they would fit into the queues. Only the targets test and all show that backpressure prevents their loss.
var plenty = race.Size(many, 96)

func numbered(n, size int) client.Payload {
	return client.Payload{Data: binary.BigEndian.AppendUint32(make([]byte, 0, size), uint32(n))[:size]}
}

// A counter records the numbered messages of one sender.
type counter struct {
	mu          sync.Mutex
	pause       time.Duration // for each message
	first, next int
	count, gaps int
	wrong       error
}

func (r *counter) add(p client.Payload, gap int) {
	r.mu.Lock()
	if r.gaps += min(gap, 1); len(p.Data) > 0 {
		n := int(binary.BigEndian.Uint32(p.Data))
		if r.count == 0 {
			r.first = n
		} else if n < r.next || n > r.next && r.gaps == 0 {
			r.wrong = fmt.Errorf("message %d follows message %d after %d gaps", n, r.next-1, r.gaps)
		}
		r.next = n + 1
		r.count++
	}
	pause := r.pause
	r.mu.Unlock()
	<-time.After(pause)
}

// has returns an error unless the last message is end-1, and there were gaps or none.
func (r *counter) has(end int, gaps bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.wrong == nil && (r.next != end || gaps != (r.gaps > 0) || !gaps && r.count != end-r.first) {
		return fmt.Errorf("%d messages from %d to %d and %d gaps; want the end %d, and gaps: %t", r.count, r.first, r.next, r.gaps, end, gaps)
	}
	return r.wrong
}

// reset forgets the gaps.
func (r *counter) reset(pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pause, r.gaps, r.count = pause, 0, 0
}

func (w world) count(app *nodetest.App, topic string, pause time.Duration) *counter {
	events, err := app.Listen(w.t.Context(), topic)
	check(w.t, err)
	r := &counter{pause: pause}
	w.Go(func() {
		for e := range events {
			r.add(e.Payload, e.Gap)
		}
	})
	return r
}

// handle serves a method with one request at a time.
func (w world) handle(n *nodetest.Node, method string, pause time.Duration) *counter {
	r := &counter{pause: pause}
	n.Connect(client.Options{Handlers: 1}).Serve(method, func(_ context.Context, req *client.Request) (client.Payload, error) {
		r.add(req.Payload, req.Missed)
		return client.Payload{}, nil
	})
	w.Sleep(spread)
	return r
}

func (w world) awaitAll(end int, gaps bool, readers ...*counter) {
	w.t.Helper()
	for i, r := range readers {
		w.Await(fmt.Sprint("reader ", i, " has the messages"), 30*time.Second, func() error { return r.has(end, gaps) })
	}
}

// publishAll publishes numbered messages from node 1 without waiting for each, and returns how long that took.
func (w world) publishAll(topic string, from, to, size int, opts ...client.CallOption) time.Duration {
	w.t.Helper()
	app, began := w.Node(1).Client(), time.Now()
	for n := from; n < to; n++ {
		_, err := app.Publish(w.t.Context(), topic, numbered(n, size), append(opts, client.NoWait())...)
		check(w.t, err)
	}
	check(w.t, app.Flush(w.t.Context()))
	return time.Since(began)
}

func (w world) metric(n *nodetest.Node, words ...string) (sum float64) {
	for name, value := range n.Metrics() {
		if hasWords(name, words...) == nil {
			sum += value
		}
	}
	return sum
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it sends tens of megabytes")
	}
}

// onEachPath runs a test in which nodes 2 and 3 subscribe, for each way in which messages can reach them.
func onEachPath(t *testing.T, test func(t *testing.T, w world, opts ...client.CallOption)) {
	for path, nodes := range map[string]int{"broadcast": 3, "route": 4, "selection": 3} {
		if testing.Short() && path != "route" {
			continue
		}
		t.Run(path, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: nodes, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
				if path == "selection" {
					test(t, w, client.To("node-2", "node-3"))
				} else if test(t, w); path == "route" && w.metric(w.Node(1), "rpc_routed_total") < float64(plenty) {
					t.Error("the messages did not take a route")
				}
			})
		})
	}
}

func TestASlowSubscriberSlowsDownOnlyItsTopicAndLosesNothing(t *testing.T) {
	onEachPath(t, func(t *testing.T, w world, opts ...client.CallOption) {
		fast := w.count(w.Node(2).Client(), "t", 0)
		slow := w.count(w.Node(3).Connect(client.Options{Application: "snail"}), "t", 50*time.Millisecond)
		w.Go(func() {
			<-time.After(3 * time.Second)
			began := time.Now()
			if _, err := w.Node(1).Connect(client.Options{}).Publish(t.Context(), "other", numbered(0, large)); err != nil || time.Since(began) > 50*time.Millisecond {
				t.Errorf("a message to another topic took %v: %v", time.Since(began), err)
			}
		})
		w.publishAll("t", 0, plenty, large, opts...)
		w.awaitAll(plenty, false, fast, slow)
		if said, _ := w.run(w.Node(1), "check"); !strings.Contains(said, `the application "snail" on node-3 (topic t)`) {
			t.Errorf("check does not name the subscriber:\n%s", said)
		}
		if w.metric(w.Node(1), "rpc_slowed_total", "application") == 0 {
			t.Error("no metric shows the backpressure")
		}
	})
}

func TestAReceiverThatHangsGetsGapsAndTakesPartAgain(t *testing.T) {
	skipIfShort(t)
	for _, what := range []string{"application", "node"} {
		t.Run(what, func(t *testing.T) {
			onEachPath(t, func(t *testing.T, w world, opts ...client.CallOption) {
				app := w.Node(3).Connect(client.Options{})
				healthy, hanging := w.count(w.Node(2).Client(), "t", 0), w.count(app, "t", 0)
				w.publishAll("t", 0, 1, large, opts...)
				w.awaitAll(1, false, healthy, hanging)
				pause, resume := app.Pause, app.Resume
				if what == "node" {
					pause, resume = w.Node(3).Pause, w.Node(3).Resume
				}
				pause()
				if took := w.publishAll("t", 1, many, large, opts...); took > stall {
					t.Errorf("the flood took %v", took)
				}
				w.awaitAll(many, false, healthy)
				w.Sleep(35 * time.Second) // no node has the messages any more
				resume()
				w.Sleep(20 * time.Second)
				w.publishAll("t", many, many+1, 4, opts...)
				w.awaitAll(many+1, true, hanging)
				hanging.reset(20 * time.Millisecond)
				w.publishAll("t", many+1, many+plenty, large, opts...)
				w.awaitAll(many+plenty, false, hanging)
			})
		})
	}
}

func TestASubscriptionThatIsNotReadDoesNotDelayTheOthersOfItsApplication(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		app := w.Node(2).Client()
		events, err := app.Listen(t.Context(), "unread")
		check(t, err)
		healthy := w.count(app, "t", time.Millisecond)
		w.publishAll("unread", 0, many/8, large) // 2 MiB, which is a backlog
		w.Sleep(stall)
		for _, from := range []int{0, many / 2} {
			if took := w.publishAll("t", from, from+many/2, large); took > stall/2 {
				t.Errorf("the messages of another topic took %v", took)
			}
			w.awaitAll(from+many/2, false, healthy)
			if from == 0 {
				w.publishAll("unread", many/8, many/4, large) // more than the sidecar sends without credit
			}
		}
		late := &counter{}
		w.Go(func() {
			for e := range events {
				late.add(e.Payload, e.Gap)
			}
		})
		w.awaitAll(many/4, false, late)
	})
}

func TestANodeBehindASlowNetworkLosesNothing(t *testing.T) {
	skipIfShort(t)
	onEachPath(t, func(_ *testing.T, w world, opts ...client.CallOption) {
		readers := []*counter{w.count(w.Node(2).Client(), "t", 0), w.count(w.Node(3).Client(), "t", 0)}
		for _, n := range w.Except(w.Node(3)) {
			w.Delay(n, w.Node(3), 40*time.Millisecond)
		}
		count := race.Size(3*many, plenty)
		w.publishAll("t", 0, count, large, opts...)
		w.awaitAll(count, false, readers...)
	})
}

func TestCastsWaitForASlowHandlerButNotForANodeThatHangs(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		slow, hanging := w.handle(w.Node(2), "m", 20*time.Millisecond), w.handle(w.Node(3), "m", 0)
		cast := func(node string, from, to int) time.Duration {
			began := time.Now()
			for n := from; n < to; n++ {
				check(t, w.Node(1).Client().Cast(t.Context(), node, "m", numbered(n, large)))
			}
			return time.Since(began)
		}
		cast("node-2", 0, many)
		w.awaitAll(many, false, slow)
		w.Node(3).Pause()
		if took := cast("node-3", 0, many); took > stall {
			t.Errorf("the casts to a node that hangs took %v", took)
		}
		w.Node(3).Resume()
		w.Sleep(5 * time.Second)
		cast("node-3", many, many+1)
		w.awaitAll(many+1, true, hanging)
	})
}

func TestCastsToNodesThatHangDoNotDelayOtherCalls(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4}, func(t *testing.T, w world) {
		app := w.Node(1).Client()
		w.Node(3).Pause()
		w.Node(4).Pause()
		began := time.Now()
		for n := range 1200 { // more than api.calls_max
			check(t, app.Cast(t.Context(), fmt.Sprint("node-", 3+n%2), nodetest.EchoMethod, client.Text("a")))
		}
		v, err := app.Call(t.Context(), "node-2", nodetest.EchoMethod, client.Text("a"))
		if took := time.Since(began); err != nil || v.Verdict != client.Replied || took > stall {
			t.Errorf("the call ended after %v: %v, %v", took, v, err)
		}
	})
}

func TestSubscribersThatPublishToEachOtherDoNotDeadlock(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		const echo = 1 << 20 // added to the number of a message that a handler has published
		done := make(chan error, 2)
		for _, n := range w.Except(w.Node(1)) {
			events, err := n.Client().Listen(t.Context(), "t")
			check(t, err)
			w.Go(func() {
				got := 0
				for e, err := range events {
					if err == nil && e.Gap > 0 {
						err = errors.New(e.Reason)
					} else if err == nil && binary.BigEndian.Uint32(e.Payload.Data) < echo {
						<-time.After(time.Millisecond)
						_, err = n.Client().Publish(t.Context(), "t", numbered(echo, large))
					}
					if got++; err != nil || got == 3*many/2 {
						done <- err
						return
					}
				}
			})
		}
		w.publishAll("t", 0, many/2, large)
		check(t, errors.Join(<-done, <-done))
	})
}

func TestManyPublishersDoNotOverflowOneSlowSubscriber(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 10, NoApps: true}, func(t *testing.T, w world) {
		app := w.Node(1).Connect(client.Options{})
		each := race.Size(many/2, 40) // twice the window of a sender
		var readers []*counter
		var all sync.WaitGroup
		for _, n := range w.Except(w.Node(1)) {
			readers = append(readers, w.count(app, n.Name, 100*time.Millisecond))
			all.Go(func() {
				for i := range each {
					if _, err := n.Client().Publish(t.Context(), n.Name, numbered(i, large)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		w.awaitAll(each, false, readers...)
	})
}

// The sidecar does not read a session with too many waiting messages, and so not its credit either.
func TestASubscriberThatPublishesFromManyGoroutinesLosesNothing(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		const goroutines, each = 32, 4
		w.count(w.Node(2).Client(), "out", 200*time.Millisecond)
		app := w.Node(1).Client()
		r := w.count(app, "in", 10*time.Millisecond)
		var all sync.WaitGroup
		for range goroutines {
			all.Go(func() {
				for range each {
					if _, err := app.Publish(t.Context(), "out", numbered(0, 4*large)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		w.Sleep(spread)
		for n := range many {
			_, err := w.Node(2).Client().Publish(t.Context(), "in", numbered(n, large))
			check(t, err)
		}
		all.Wait()
		w.awaitAll(many, false, r)
	})
}
