package clienttest_test

import (
	"context"
	"testing"

	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/client/clienttest"
)

func TestEachInstanceReplies(t *testing.T) {
	ctx := t.Context()
	cluster := clienttest.Start(t, 3)
	var app *client.Client
	for _, node := range []string{"node-1", "node-2", "node-3"} {
		c, err := client.Dial(ctx, client.Options{Socket: cluster.Socket(node)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		count := func(context.Context, string) (int, error) { return 12, nil }
		if err := c.Handle(ctx, "stock", client.JSONHandler(count)); err != nil {
			t.Fatal(err)
		}
		app = c
	}
	if peers, err := app.AwaitPeers(ctx, 3, client.Serving("stock")); err != nil || !peers.Satisfied {
		t.Fatalf("got %v and %v, want three instances", peers, err)
	}

	replies, _, err := client.MulticallJSON[int](ctx, app, "stock", "apple", client.Serving("stock"))

	if err != nil || len(replies) != 3 {
		t.Errorf("got %v and %v, want three replies", replies, err)
	}
}
