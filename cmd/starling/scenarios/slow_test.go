package scenarios

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// A tally records which numbered messages of the topic "room" have arrived.
type tally struct {
	pause atomic.Int64 // for each message
	gaps  atomic.Int64
	next  atomic.Int64 // the number after the last message
	whole atomic.Int64 // no message is missing from this number on
}

func (w world) tally(app *nodetest.App, pause time.Duration) *tally {
	events, err := app.Listen(w.t.Context(), "room")
	check(w.t, err)
	r := &tally{}
	r.pause.Store(int64(pause))
	w.Go(func() {
		for e := range events {
			if e.Gap > 0 {
				r.gaps.Add(1)
			} else if len(e.Payload.Data) > 0 {
				n := int64(binary.BigEndian.Uint32(e.Payload.Data))
				if r.next.Swap(n+1) != n {
					r.whole.Store(n)
				}
			}
			<-time.After(time.Duration(r.pause.Load()))
		}
	})
	return r
}

// wantAll lets the subscriber catch up, and checks that it has each message from one number to another.
func (w world) wantAll(r *tally, from int64, end int) {
	w.t.Helper()
	r.pause.Store(0)
	w.Await("the subscriber has the last message", 10*time.Second, func() error {
		if r.next.Load() != int64(end) {
			return fmt.Errorf("it has the messages before %d of %d", r.next.Load(), end)
		}
		return nil
	})
	if r.whole.Load() > from {
		w.t.Errorf("messages before %d are missing, want none from %d on", r.whole.Load(), from)
	}
}

// The subscriber has a backlog all the time, in its client library and in its sidecar.
func TestASlowSubscriberSlowsDownItsPublisherAgainAfterAFailure(t *testing.T) { // T5
	quick.SkipHeavy(t)
	for name, fail := range map[string]func(world, *nodetest.App){
		"the application was stopped": func(w world, app *nodetest.App) {
			app.Pause()
			w.Sleep(5 * time.Second)
			app.Resume()
			w.Sleep(2 * time.Second) // it must show progress twice
		},
		"its sidecar has restarted": func(w world, _ *nodetest.App) {
			w.Node(2).Restart()
			w.awaitComplete(10 * time.Second)
			w.Sleep(time.Second) // for the client library to reconnect
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: smallQueues}, func(_ *testing.T, w world) {
				app := w.Node(2).Connect(client.Options{})
				slow := w.tally(app, 500*time.Millisecond)
				sent, stop := w.offer(large, 50*time.Millisecond, nil)
				w.Sleep(3 * time.Second)
				fail(w, app)
				from := sent.Load()
				w.Sleep(10 * time.Second)
				w.wantAll(slow, from, stop())
			})
		})
	}
}

// The next process of the node does not know the route, and the publisher learns of that process only after it has
// joined.
func TestASubscriberOfABusyTopicMissesNothingOnceItsRestartedSidecarHasJoined(t *testing.T) { // T5
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4, NoApps: true}, func(t *testing.T, w world) {
		r := w.tally(w.Node(2).Connect(client.Options{}), 0)
		_, stop := w.chat(nil)
		w.Sleep(spread)
		if w.metric(w.Node(1), "rpc_routed_total") == 0 {
			t.Fatal("the messages do not take a route")
		}
		stop() // a message that reaches the node while it leaves would make the route fail
		w.Sleep(spread)
		w.Node(2).Stop()
		w.Sleep(spread)
		sent, stop := w.chat(nil)
		w.Sleep(10 * time.Second) // longer than the usual time between two surveys
		for _, n := range w.Except(w.Node(1)) {
			w.Delay(n, w.Node(1), 300*time.Millisecond)
		}
		w.Node(2).Start()
		w.Await("the subscriber has its gap, and its node has joined", 10*time.Second, func() error {
			if r.gaps.Load() == 0 || len(w.Node(2).Members()) < 4 {
				return errors.New("not yet")
			}
			return nil
		})
		from := sent.Load() + 1 // one can be on its way
		w.Sleep(5 * time.Second)
		w.wantAll(r, from, stop())
	})
}

// While the application is stopped, its queue fills so far that it holds back the whole sending node afterwards.
func TestTheFullQueueOfASlowMethodDelaysNoTopic(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: smallQueues}, func(t *testing.T, w world) {
		app := w.Node(2).Connect(client.Options{Handlers: 1})
		app.Serve("m", func(context.Context, *client.Request) (client.Payload, error) {
			<-time.After(500 * time.Millisecond)
			return client.Payload{}, nil
		})
		w.Sleep(spread)
		caster := w.Node(1).Connect(client.Options{})
		app.Pause()
		for n := range 8 << 20 / large {
			check(t, caster.Cast(t.Context(), "node-2", "m", numbered(n, large)))
		}
		app.Resume()
		w.Sleep(2 * time.Second)
		var casts atomic.Int64
		w.Go(func() {
			for caster.Cast(w.Context(), "node-2", "m", numbered(0, large)) == nil {
				casts.Add(1)
				<-time.After(10 * time.Millisecond)
			}
		})
		w.Sleep(2 * time.Second)
		for range 20 {
			if took := w.publishAll("t", 0, 1, large); took > 50*time.Millisecond {
				t.Fatalf("a message to a topic took %v", took)
			}
			w.Sleep(100 * time.Millisecond)
		}
		if casts.Load() > 20 {
			t.Errorf("the slow method has not slowed down its sender, which has sent %d casts", casts.Load())
		}
	})
}
