package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestEachKindOfAbcastReachesAllWorkersInOrder(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		const workers = 6
		const burst = 50
		var queues []chan string
		for n := range workers {
			got := make(chan string, 10*burst)
			queues = append(queues, got)
			app := w.Node(1 + n%2).Connect(client.Options{Handlers: 1})
			app.Serve("note", func(_ context.Context, r *client.Request) (client.Payload, error) {
				got <- r.Payload.String()
				return client.Payload{}, nil
			})
		}
		w.Sleep(spread)
		var sent []string
		// These travel in batches, in bundles and in calls.
		for _, option := range []client.CallOption{client.NoWait(), client.Metadata("a", "b"), client.Serving("note")} {
			for range burst {
				text := fmt.Sprint(len(sent))
				sent = append(sent, text)
				_, err := w.Node(1).Client().Abcast(t.Context(), "note", client.Text(text), client.AllApplications(), option)
				check(t, err)
			}
		}
		for _, confirm := range []string{"node", "handler"} {
			sent = append(sent, confirm)
			said := w.must(w.Node(1), "abcast note "+confirm+" --applications all --confirm "+confirm)
			if strings.Count(said, " delivered ") != workers {
				t.Errorf("with --confirm %s, not each worker has a result: %s", confirm, said)
			}
		}
		w.Sleep(spread)
		for n, queue := range queues {
			var got []string
			for len(queue) > 0 {
				got = append(got, <-queue)
			}
			if !slices.Equal(got, sent) {
				t.Errorf("worker %d has got %v", n, got)
			}
		}
	})
}
