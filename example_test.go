package starling_test

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/starlingmesh/starling"
	"github.com/starlingmesh/starling/rpc/client"
)

// A program starts a node, serves a method, and calls this method on all nodes.
func Example() {
	ctx := context.Background()
	node, err := starling.Start(ctx, starling.Config{
		Cluster: "shop",
		Key:     starling.NewKey(), // all nodes of a cluster need the same key
		Name:    "cart-0",
		Listen:  "127.0.0.1:0",
		Log:     slog.New(slog.DiscardHandler),
	})
	if err != nil {
		panic(err)
	}
	defer node.Close()

	app, err := node.Client(ctx, client.Options{})
	if err != nil {
		panic(err)
	}
	defer app.Close()

	hello := func(context.Context, *client.Request) (client.Payload, error) {
		return client.Text("hi"), nil
	}
	if err := app.Handle(ctx, "hello", hello); err != nil {
		panic(err)
	}
	if err := node.Ready(ctx); err != nil {
		panic(err)
	}

	results, err := app.Multicall(ctx, "hello", client.Payload{})
	if err != nil {
		panic(err)
	}
	for _, result := range results.Verdicts {
		fmt.Println(result.Name, result.Verdict, result.Payload)
	}
	if err := results.Err(); err != nil {
		panic(err)
	}
	// Output: cart-0 replied hi
}
