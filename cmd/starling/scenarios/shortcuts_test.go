package scenarios

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests are about the ways that make messages faster. All times are virtual.

func (w world) delayAll(oneWay time.Duration) {
	for _, from := range w.Nodes() {
		for _, to := range w.Except(from) {
			w.Delay(from, to, oneWay)
		}
	}
}

func (w world) countOnAll(topic string) (readers []*counter) {
	for _, n := range w.Nodes() {
		readers = append(readers, w.count(n.Client(), topic, 0))
	}
	return readers
}

// publishInLoop publishes numbered messages from node 1, waits until each is accepted, and returns how long that took.
func (w world) publishInLoop(topic string, from, to int) time.Duration {
	w.t.Helper()
	began := time.Now()
	for n := from; n < to; n++ {
		_, err := w.Node(1).Client().Publish(w.t.Context(), topic, numbered(n, 256))
		check(w.t, err)
		time.Sleep(100 * time.Microsecond)
	}
	return time.Since(began)
}

func TestAMessageNeedsOneHopInASmallCluster(t *testing.T) {
	quick.SkipHeavy(t)
	const oneWay = 10 * time.Millisecond
	inCluster(t, nodetest.Options{Nodes: 10, NoApps: true}, func(t *testing.T, w world) {
		w.delayAll(oneWay)
		readers := w.countOnAll("t")
		// The first message takes the tree. So do those of a few seconds after a peer was replaced, which closes a link.
		sent, inOneHop := 0, 0
		for sent < 30 {
			w.publishInLoop("t", sent, sent+1)
			sent++
			w.Sleep(oneWay * 3 / 2)
			if !slices.ContainsFunc(readers, func(r *counter) bool { return r.has(sent, false) != nil }) {
				inOneHop++
			}
			w.Sleep(time.Second)
		}
		if inOneHop < sent/2 {
			t.Errorf("%d of %d messages reached all nodes in one hop", inOneHop, sent)
		}

		for _, other := range w.Nodes()[1:8] { // so some are not in the active view
			w.Cut(w.Node(1), other)
			w.publishInLoop("t", sent, sent+100)
			sent += 100
			w.Sleep(500 * time.Millisecond) // the peers announce the messages, before the link is known to be broken
			for _, r := range readers {
				check(t, r.has(sent, false))
			}
			w.Heal()
			w.Sleep(10 * time.Second)
		}
	})
}

func TestMessagesInQuickSuccessionShareBroadcasts(t *testing.T) {
	quick.SkipHeavy(t)
	const topics, messages = 60, 3000
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		received := make(chan client.Event, 2*messages)
		for i := range topics {
			events, err := w.Node(2).Client().Listen(w.Context(), fmt.Sprint("room.", i))
			check(t, err)
			w.Go(func() {
				for e, err := range events {
					if err == nil {
						received <- e
					}
				}
			})
		}
		before := w.metric(w.Node(2), "frames_total", `"in"`, `"gossip"`)
		for n := range messages {
			var options []client.CallOption
			for key, value := range metadataOf(n) {
				options = append(options, client.Metadata(key, value))
			}
			topic := fmt.Sprint("room.", n%topics)
			_, err := w.Node(1).Client().Publish(t.Context(), topic, client.Text(strconv.Itoa(n)), options...)
			check(t, err)
			time.Sleep(10 * time.Microsecond)
		}
		w.Node(1).Stop() // the last messages still wait
		w.Sleep(time.Second)
		if len(received) != messages {
			t.Fatalf("%d events for %d messages", len(received), messages)
		}
		counts := map[string]int{}
		for range messages {
			e := <-received
			n, _ := strconv.Atoi(e.Payload.String())
			isNext := e.Topic == fmt.Sprint("room.", n%topics) && n/topics == counts[e.Topic]
			if !isNext || e.Payload.ContentType != client.Text("").ContentType || !maps.Equal(e.Metadata, metadataOf(n)) {
				t.Fatalf("after %d messages of its topic: %+v", counts[e.Topic], e)
			}
			counts[e.Topic]++
		}
		if frames := w.metric(w.Node(2), "frames_total", `"in"`, `"gossip"`) - before; frames > messages/5 {
			t.Errorf("%v broadcasts for %d messages", frames, messages)
		}
	})
}

func TestADialogOverTopicsIsNotSlowedDown(t *testing.T) {
	quick.SkipHeavy(t)
	const turns, roundTrip = 1000, 2 * nodetest.Latency
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		echo, err := w.Node(2).Client().Listen(w.Context(), "ping")
		check(t, err)
		w.Go(func() {
			for e := range echo {
				_, _ = w.Node(2).Client().Publish(w.Context(), "pong", e.Payload) // it fails when the test has ended
			}
		})
		replies, err := w.Node(1).Client().Listen(w.Context(), "pong")
		check(t, err)
		ping := func() {
			_, err := w.Node(1).Client().Publish(t.Context(), "ping", client.Text("?"))
			check(t, err)
		}
		began, left := time.Now(), turns
		ping()
		for range replies {
			left--
			if left == 0 {
				break
			}
			ping()
		}
		if each := time.Since(began) / turns; each > roundTrip*11/10 {
			t.Errorf("a turn needs %v with a round trip of %v", each, roundTrip)
		}
	})
}

// The mark for ExceptSelf makes some of these messages just too large to be gathered. They must wait for room.
func TestMessagesNearTheSizeForGatheringKeepTheirRoute(t *testing.T) {
	quick.SkipHeavy(t)
	const messages = 3000
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		w.delayAll(40 * time.Millisecond)
		r := w.count(w.Node(2).Client(), "one", 0)
		w.publishInLoop("one", 0, 100)
		w.Sleep(time.Second)
		for n := range messages {
			_, err := w.Node(1).Client().Publish(t.Context(), "one", numbered(100+n, 4060), client.ExceptSelf())
			check(t, err)
		}
		w.awaitAll(100+messages, false, r)
		if routed := w.metric(w.Node(1), "routed_total"); routed < messages {
			t.Errorf("%v messages took the route", routed)
		}
	})
}

func TestTheRoundTripDoesNotLimitATopicWithOneSubscriber(t *testing.T) {
	quick.SkipHeavy(t)
	const messages = 5000
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		w.delayAll(40 * time.Millisecond)
		toAll, toOne := w.countOnAll("all"), w.count(w.Node(2).Client(), "one", 0)
		w.publishInLoop("one", 0, 100)
		w.Sleep(time.Second)
		many, few := w.publishInLoop("all", 0, messages), w.publishInLoop("one", 100, 100+messages)
		w.awaitAll(messages, false, toAll...)
		w.awaitAll(100+messages, false, toOne)
		if routed := w.metric(w.Node(1), "routed_total"); few > many || routed < messages {
			t.Errorf("%v for one subscriber and %v for all; %v messages took a route", few, many, routed)
		}
	})
}
