package scenarios

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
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

// metadataOf returns the metadata of a message: none, that of its neighbors, or its own.
func metadataOf(n int) map[string]string {
	switch {
	case n%7 == 0:
		return nil
	case n%100 < 50:
		return map[string]string{"tenant": "shop"}
	default:
		return map[string]string{"tenant": "shop", "id": strconv.Itoa(n)}
	}
}

func TestEachMessageOfABurstKeepsItsMetadata(t *testing.T) {
	quick.SkipHeavy(t)
	const messages, publishers = 3000, 8
	for name, opts := range map[string][]client.CallOption{"NoWait": {client.NoWait()}, "goroutines": nil} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
				events, err := w.Node(2).Client().Listen(w.Context(), "t")
				check(t, err)
				app := w.Node(1).Client()
				for first := range publishers {
					w.Go(func() {
						for n := first; n < messages; n += publishers {
							options := slices.Clone(opts)
							for key, value := range metadataOf(n) {
								options = append(options, client.Metadata(key, value))
							}
							if _, err := app.Publish(t.Context(), "t", client.Text(strconv.Itoa(n)), options...); err != nil {
								t.Error(err)
							}
						}
					})
				}
				var counts [publishers]int
				received := 0
				for e, err := range events {
					check(t, err)
					n, _ := strconv.Atoi(e.Payload.String())
					if e.Gap > 0 || n/publishers != counts[n%publishers] || !maps.Equal(e.Metadata, metadataOf(n)) {
						t.Fatalf("after %d messages: %+v", received, e)
					}
					counts[n%publishers]++
					received++
					if received == messages {
						break
					}
				}
				check(t, app.Flush(t.Context()))
			})
		})
	}
}
