package starling_test

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/starlingmesh/starling"
	"github.com/starlingmesh/starling/rpc/client"
)

// Three nodes form a cluster in one process. Each serves a method, and one of them calls all three.
func Example() {
	ctx := context.Background()
	cfg := starling.Config{Cluster: "shop", Key: starling.NewKey(), Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)}
	var n *starling.Node
	var c *client.Client
	for _, cfg.Name = range []string{"a", "b", "c"} {
		n = must(starling.Start(ctx, cfg))
		defer n.Close()
		cfg.Contacts = append(cfg.Contacts, n.Addr())
		c = must(n.Client(ctx, client.Options{}))
		defer c.Close()
		must(0, c.Handle(ctx, "hello", func(context.Context, *client.Request) (client.Payload, error) { return client.Text("hi"), nil }))
	}
	must(0, n.Ready(ctx))
	for _, v := range must(c.Multicall(ctx, "hello", client.Payload{})).Verdicts {
		fmt.Println(v.Name, v.Verdict, v.Payload)
	}
	// Unordered output:
	// a replied hi
	// b replied hi
	// c replied hi
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
