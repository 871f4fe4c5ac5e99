package scenarios

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestABurstCrossesTheClusterInOrderAndIsCounted(t *testing.T) {
	const messages = 5000
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		var events, casts atomic.Int64
		check := func(next *atomic.Int64, p client.Payload, missed int) {
			if want := strconv.FormatInt(next.Add(1), 10); (p.String() != want || missed > 0) && !t.Failed() {
				t.Errorf("received %q after %d missed messages, want %s", p, missed, want)
			}
		}
		sender, receiver := w.Node(1).Client(), w.Node(2).Connect(client.Options{Handlers: 1})
		receiver.Serve("m", func(_ context.Context, r *client.Request) (client.Payload, error) {
			check(&casts, r.Payload, r.Missed)
			return client.Payload{}, nil
		})
		w.Sleep(2 * spread)
		loop, err := receiver.Listen(w.Context(), "t")
		if err != nil {
			t.Fatal(err)
		}
		w.Go(func() {
			for e, err := range loop {
				if err == nil && events.Load() < messages {
					check(&events, e.Payload, e.Gap)
				}
			}
		})
		for i := range 2 * messages {
			if p := client.Text(strconv.Itoa(1 + i%messages)); i < messages {
				_, err = sender.Publish(t.Context(), "t", p, client.NoWait())
			} else {
				err = sender.Cast(t.Context(), "node-2", "m", p, client.NoWait())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		w.Await("all messages have arrived", time.Minute, func() error {
			if events.Load() < messages || casts.Load() < messages {
				return fmt.Errorf("%d events and %d casts", events.Load(), casts.Load())
			}
			return sender.Flush(t.Context())
		})
		w.awaitMetric(w.Node(1), spread, `starling_rpc_started_total{kind="cast"}`, messages)
	})
}
