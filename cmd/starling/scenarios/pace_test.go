package scenarios

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestPublishersThatExceedALimitTogetherAreSlowedDownInOrder(t *testing.T) {
	quick.SkipHeavy(t)
	const publishers, each = 4, 300
	for _, limit := range []string{"calls_max: 8", "casts_per_second: 100"} {
		t.Run(limit, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Config: "api: {" + limit + "}"}, func(t *testing.T, w world) {
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				defer stop()
				var all sync.WaitGroup
				for p := range publishers {
					topic, app := fmt.Sprint("t", p), w.Node(1).Connect(client.Options{})
					events, err := w.Node(2).Client().Listen(ctx, topic)
					check(t, err)
					all.Go(func() {
						next := 0
						for e, err := range events {
							if err != nil || e.Payload.String() != strconv.Itoa(next) {
								break
							}
							if next++; next == each {
								return
							}
						}
						t.Errorf("%s: message %d is not in its place", topic, next)
					})
					all.Go(func() {
						var err error
						for i := 0; i < each && err == nil; i++ {
							_, err = app.Publish(ctx, topic, client.Text(strconv.Itoa(i)), client.NoWait(), client.To("node-2"))
						}
						if err = errors.Join(err, app.Flush(ctx)); err != nil {
							t.Error(err)
						}
					})
				}
				all.Wait()
				for name, count := range w.Node(1).Metrics() {
					if count > 0 && (hasWords(name, "TOO_MANY_CALLS") == nil || hasWords(name, "CASTS_TOO_FAST") == nil) {
						t.Errorf("%s is %v", name, count)
					}
				}
			})
		})
	}
}

func TestPublishersWithoutATimeoutWaitForASlowSidecar(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, NoApps: true, Config: "api: {casts_per_second: 2}"}, func(t *testing.T, w world) {
		var all sync.WaitGroup
		for range 40 { // the last one waits much longer than the default timeout
			all.Go(func() {
				if _, err := w.Node(1).Client().Publish(t.Context(), "t", client.Text("a")); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}
