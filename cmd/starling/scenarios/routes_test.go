package scenarios

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// chat publishes a small message from node 1 every 5 ms until stop is called, which returns their number. options can be nil.
func (w world) chat(options func(n int) []client.CallOption) (accepted *atomic.Int64, stop func() int) {
	return w.offer(100, 5*time.Millisecond, options)
}

// offer is like chat, with another size and another pause between the messages.
func (w world) offer(
	size int, pause time.Duration, options func(n int) []client.CallOption,
) (accepted *atomic.Int64, stop func() int) {
	accepted = new(atomic.Int64)
	quit, done := make(chan struct{}), make(chan struct{})
	w.Go(func() {
		defer close(done)
		for n := 0; ; n++ {
			var opts []client.CallOption
			if options != nil {
				opts = options(n)
			}
			_, err := w.Node(1).Client().Publish(w.t.Context(), "room", numbered(n, size), opts...)
			if err != nil && w.t.Context().Err() == nil {
				w.t.Error(err)
			}
			accepted.Add(1)
			select {
			case <-quit:
				return
			case <-w.t.Context().Done():
				return
			case <-time.After(pause):
			}
		}
	})
	return accepted, func() int {
		close(quit)
		<-done
		return int(accepted.Load())
	}
}

func TestNodesWithoutASubscriberReceiveNeitherBusyTopicsNorLargeMessages(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4, NoApps: true}, func(t *testing.T, w world) {
		files, room := w.count(w.Node(2).Client(), "files", 0), w.count(w.Node(2).Client(), "room", 0)
		w.Sleep(5 * time.Second)
		wantLittle := func(what string, most float64, do func()) {
			before := w.metric(w.Node(4), "overlay_bytes_total")
			do()
			if got := w.metric(w.Node(4), "overlay_bytes_total") - before; got > most {
				t.Errorf("%s cost a node without a subscriber %.0f bytes", what, got)
			}
		}
		wantLittle("one message of 1 MiB", 50_000, func() {
			w.publishAll("files", 0, 1, 1<<20)
			w.awaitAll(1, false, files)
			w.Sleep(spread)
		})
		_, stop := w.chat(nil)
		w.Sleep(spread)
		wantLittle("1,000 messages of 100 bytes", 50_000, func() { w.Sleep(5 * time.Second) })
		sent := stop()
		w.Sleep(15 * time.Second) // the route ends
		routed := w.metric(w.Node(1), "rpc_routed_total")
		w.publishAll("room", sent, sent+1, 4)
		if w.awaitAll(sent+1, false, room); w.metric(w.Node(1), "rpc_routed_total") != routed {
			t.Error("a quiet topic still has a route")
		}
	})
}

func TestLateSubscribersOfABusyTopicMissNothing(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4, NoApps: true}, func(t *testing.T, w world) {
		w.Delay(w.Node(1), w.Node(3), 30*time.Millisecond)
		accepted, stop := w.chat(func(n int) []client.CallOption {
			switch n % 20 {
			case 7:
				return []client.CallOption{client.ConfirmNode()}
			case 13:
				return []client.CallOption{client.To("node-1", "node-2", "node-3", "node-4")}
			}
			return nil
		})
		var readers []*counter
		var latest []int
		for _, n := range w.Nodes() { // with the last one, the route ends
			w.Sleep(600 * time.Millisecond)
			readers = append(readers, w.count(n.Connect(client.Options{}), "room", 0))
			latest = append(latest, int(accepted.Load())+1)
		}
		w.Sleep(200 * time.Millisecond)
		w.awaitAll(stop(), false, readers...)
		for i, r := range readers {
			if r.first > latest[i] {
				t.Errorf("subscriber %d begins with message %d, but was confirmed before message %d", i+1, r.first, latest[i])
			}
		}
		if w.metric(w.Node(1), "rpc_routed_total") == 0 {
			t.Error("no message took a route")
		}
	})
}

func TestAnOrderlyRestartOfABusyPublisherCausesNoGap(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(_ *testing.T, w world) {
		r := w.count(w.Node(2).Client(), "t", 0)
		w.publishAll("t", 0, 10, large)
		w.Node(1).Stop()
		w.Node(1).Start()
		w.Sleep(15 * time.Second)
		w.publishAll("t", 10, 20, large)
		w.awaitAll(20, false, r)
	})
}

func TestANewNodeJoinsTheRoutesOfOthers(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(_ *testing.T, w world) {
		_, stop := w.chat(nil)
		w.Sleep(spread)
		late := w.Add("node-4")
		late.Start()
		w.Await("it is a member", 10*time.Second, func() error { return w.Complete(4) })
		w.Sleep(100 * time.Millisecond)
		r := w.count(late.Client(), "room", 0)
		w.Sleep(100 * time.Millisecond)
		w.awaitAll(stop(), false, r)
	})
}

func TestTheGapOfAPublisherThatLeftBehindAPartitionPrecedesItsNextProcess(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4, NoApps: true}, func(_ *testing.T, w world) {
		r := w.count(w.Node(2).Client(), "t", 0)
		w.publishAll("t", 0, 1, 4)
		w.awaitAll(1, false, r)
		w.Partition(w.Node(2), w.Node(3))
		w.publishAll("t", 1, 2, 4)
		w.Sleep(6 * time.Second)
		w.Node(1).Stop()
		w.Node(1).Start()
		w.Sleep(spread)
		w.Heal()
		for n := 2; n < 30; n++ {
			w.publishAll("t", n, n+1, 4)
			w.Sleep(time.Second / 2)
		}
		// Message 1 usually is lost, but can still arrive from node 4. The counter reports one that is skipped before a gap.
		w.Await("the reader has all messages, or a gap in place of one", 30*time.Second, func() error {
			if r.has(30, false) == nil {
				return nil
			}
			return r.has(30, true)
		})
	})
}

// Some message of the busy publisher is always on its way.
func TestAnotherApplicationGetsConfirmationsOnABusyTopic(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		w.Delay(w.Node(1), w.Node(2), 20*time.Millisecond)
		r, other := w.count(w.Node(2).Client(), "room", 0), w.Node(1).Connect(client.Options{})
		_, stop := w.chat(nil)
		w.Sleep(spread)
		began := time.Now()
		_, err := other.Publish(t.Context(), "room", client.Payload{}, client.ConfirmNode())
		if took := time.Since(began); err != nil || took > spread/2 {
			t.Errorf("the confirmed message ended after %v: %v", took, err)
		}
		if w.awaitAll(stop(), false, r); w.metric(w.Node(1), "rpc_routed_total") == 0 {
			t.Error("no message took a route")
		}
	})
}

// After a pause, a node reads its connections in any order. So a checkpoint of the route can overtake messages.
func TestASubscriberOfABusyTopicMissesNothingAfterAShortPause(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		r := w.count(w.Node(2).Client(), "t", 0)
		for n := 0; n < 120; n += 40 {
			w.publishAll("t", n, n+1, large)
			w.awaitAll(n+1, false, r)
			w.Node(2).Pause()
			w.publishAll("t", n+1, n+40, 2000)
			w.Sleep(2900 * time.Millisecond)
			w.Node(2).Resume()
			w.awaitAll(n+40, false, r)
			w.Sleep(time.Second)
		}
		if w.metric(w.Node(1), "rpc_routed_total") < 40 { // after the first pause, the topic is broadcast
			t.Error("the messages took no route")
		}
	})
}
