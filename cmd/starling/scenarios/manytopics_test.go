package scenarios

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func room(i int) string { return fmt.Sprint("room.", i) }

// countRooms subscribes to some rooms.
func (w world) countRooms(app *nodetest.App, rooms int, pause time.Duration) []*counter {
	readers := make([]*counter, rooms)
	for i := range readers {
		readers[i] = w.count(app, room(i), pause)
	}
	return readers
}

// relay subscribes to a topic with a handler that takes a moment, and then publishes each message to another topic.
func (w world) relay(app *nodetest.App, from, to string) *counter {
	events, err := app.Listen(w.Context(), from)
	check(w.t, err)
	r := &counter{}
	w.Go(func() {
		for e, err := range events {
			if err == nil && e.Gap == 0 {
				time.Sleep(50 * time.Millisecond)
				_, _ = app.Publish(w.Context(), to, e.Payload) // only its delay matters
			}
			r.add(e.Payload, e.Gap)
		}
	})
	return r
}

// publishToRooms publishes to some rooms in turn, and waits until the sidecar has accepted all messages.
func (w world) publishToRooms(app *nodetest.App, rooms, each, size int) {
	for n := range rooms * each {
		if _, err := app.Publish(w.t.Context(), room(n%rooms), numbered(n/rooms, size), client.NoWait()); err != nil {
			w.t.Error(err)
			return
		}
	}
	if err := app.Flush(w.t.Context()); err != nil {
		w.t.Error(err)
	}
}

// Its messages wait for its own credit, which follows them in the same session.
func TestABurstOnManyTopicsDoesNotStallAPublisherThatSubscribesToThem(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 1, NoApps: true}, func(t *testing.T, w world) {
		const rooms, each = 400, 4
		app := w.Node(1).Client()
		readers, began := w.countRooms(app, rooms, 100*time.Millisecond), time.Now()
		w.publishToRooms(app, rooms, each, 16<<10)
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the burst took %v", took)
		}
		w.awaitAll(each, false, readers...)
	})
}

// The burst waits for the handlers, so their messages must not wait for the burst.
func TestHandlersPublishDuringABurstOfTheirApplication(t *testing.T) {
	skipIfShort(t)
	for rooms, each := range map[int]int{100: 30, 1000: 3} {
		t.Run(fmt.Sprint(rooms), func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 1, NoApps: true}, func(t *testing.T, w world) {
				app, readers := w.Node(1).Client(), make([]*counter, rooms)
				for i := range readers {
					readers[i] = w.relay(app, room(i), "results")
				}
				began := time.Now()
				w.publishToRooms(app, rooms, each, 16<<10)
				w.awaitAll(each, false, readers...)
				if took := time.Since(began); took > 8*time.Second {
					t.Errorf("the messages took %v", took)
				}
			})
		})
	}
}

// With hundreds of slow topics, the subscriber holds back the whole node of the publisher.
func TestManySlowTopicsDoNotDelayAnUnrelatedOne(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		const rooms, each = 600, 8
		app := w.Node(1).Client()
		readers := w.countRooms(w.Node(2).Client(), rooms, 800*time.Millisecond)
		w.Go(func() { w.publishToRooms(app, rooms, each, 4<<10) })
		for n := range 10 {
			w.Sleep(310 * time.Millisecond)
			began := time.Now()
			_, err := app.Publish(t.Context(), "unrelated", numbered(n, 100))
			if took := time.Since(began); err != nil || took > 50*time.Millisecond {
				t.Errorf("message %d took %v: %v", n, took, err)
			}
		}
		w.awaitAll(each, false, readers...)
	})
}

// No hold of a single topic prevents its first messages.
func TestLargeMessagesOnManyTopicsDoNotOverflowASlowSubscriber(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 4, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		const rooms, publishers = 100, 3
		readers := w.countRooms(w.Node(4).Client(), rooms, 800*time.Millisecond)
		for n := range publishers {
			app := w.Node(n + 1).Client()
			for i := range rooms {
				_, err := app.Publish(t.Context(), room(i), numbered(n, 200<<10))
				check(t, err)
			}
			w.Sleep(50 * time.Millisecond) // the counters need one order
		}
		w.awaitAll(publishers, false, readers...)
	})
}

// Both hold back the whole other node, including the topic for which the handlers of the other one wait.
func TestSubscribersThatPublishToEachOtherDuringLargeBurstsDoNotDeadlock(t *testing.T) {
	skipIfShort(t)
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		const rooms, each, size = 60, 2, 200 << 10
		apps := []*nodetest.App{w.Node(1).Client(), w.Node(2).Client()}
		var readers []*counter
		for own, app := range apps {
			results, err := app.Listen(w.Context(), fmt.Sprint("results.", own))
			check(t, err)
			w.Go(func() { results(func(client.Event, error) bool { return true }) })
			for i := range rooms {
				readers = append(readers, w.relay(app, fmt.Sprint(own, room(i)), fmt.Sprint("results.", 1-own)))
			}
		}
		for own, app := range apps {
			w.Go(func() {
				for n := range rooms * each {
					topic := fmt.Sprint(1-own, room(n%rooms))
					if _, err := app.Publish(w.Context(), topic, numbered(n/rooms, size), client.NoWait()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		began := time.Now()
		w.awaitAll(each, false, readers...)
		if took := time.Since(began); took > 9*time.Second {
			t.Errorf("the messages took %v", took)
		}
	})
}
