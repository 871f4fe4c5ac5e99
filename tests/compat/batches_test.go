package compat

import (
	"context"
	"iter"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// First, the far node has a direct link too. Then the old sidecar is its only path. A batch of messages with different
// metadata has a format of its own.
func TestBatchesPassAnOldRelayWholeAndInOrder(t *testing.T) {
	begin(t)
	relay := old.start(t, "relay", nil)
	nodes := []*sidecar{current.start(t, "near", relay.joining()), relay, current.start(t, "far", relay.joining())}
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	var apps []*client.Client
	for _, s := range nodes {
		s.do(t, "await 3 --timeout 1m")
		app := must(client.Dial(ctx, client.Options{Socket: s.socket()}))(t)
		defer app.Close()
		apps = append(apps, app)
	}
	publishFromAll(ctx, t, apps, "triangle", false)
	publishFromAll(ctx, t, apps, "triangle-with-metadata", true)
	nodes[0].cut(t, "far")
	publishFromAll(ctx, t, apps, "line", false)
	publishFromAll(ctx, t, apps, "line-with-metadata", true)
}

// publishFromAll lets each application publish numbers without waiting, and checks that each one receives all of them in order.
func publishFromAll(ctx context.Context, t *testing.T, apps []*client.Client, topic string, withMetadata bool) {
	t.Helper()
	const count = 2000
	var subscriptions []iter.Seq2[client.Event, error]
	for _, app := range apps {
		subscriptions = append(subscriptions, must(app.Listen(ctx, topic))(t))
	}
	var greeted atomic.Int32 // pairs of a receiver and an origin
	var wg sync.WaitGroup
	defer wg.Wait()
	for i, app := range apps {
		wg.Go(func() {
			next, received := map[string]int{}, 0
			for e, err := range subscriptions[i] {
				if err == nil && e.Gap > 0 {
					continue // the next message shows whether one is lost
				}
				if err == nil && e.Payload.String() == "hello" {
					if _, known := next[e.Origin]; !known {
						next[e.Origin] = 0
						greeted.Add(1)
					}
					continue
				}
				if want := strconv.Itoa(next[e.Origin]); err != nil || string(e.Payload.Data) != want {
					t.Errorf("%s: %s received %.40q from %s, want %s; error: %v", topic, app.Node().Name, e.Payload.Data, e.Origin, want, err)
					return
				}
				if withMetadata && e.Metadata["n"] != e.Payload.String() {
					t.Errorf("%s: message %s of %s has the metadata %v", topic, e.Payload.Data, e.Origin, e.Metadata)
					return
				}
				next[e.Origin]++
				if received++; received == count*len(apps) {
					return
				}
			}
			t.Errorf("%s: %s received only %v", topic, app.Node().Name, next)
		})
	}
	// In its first second, a node skips the messages of a sender below the first one that arrives, and reports a gap. Where the path changes,
	// a later message can arrive first. From then on, a node waits five seconds for a message that a peer has.
	for tick := time.Tick(50 * time.Millisecond); int(greeted.Load()) < len(apps)*len(apps); <-tick {
		for _, app := range apps {
			must(app.Publish(ctx, topic, client.Text("hello")))(t)
		}
	}
	for _, app := range apps {
		for n := range count {
			opts := []client.CallOption{client.NoWait()}
			if withMetadata {
				opts = append(opts, client.Metadata("n", strconv.Itoa(n)))
			}
			must(app.Publish(ctx, topic, client.Text(strconv.Itoa(n)), opts...))(t)
		}
	}
	for _, app := range apps {
		check(t, app.Flush(ctx))
	}
}
