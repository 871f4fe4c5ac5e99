// Command embedded runs a Starling node and the benchmark application in one process.
//
//	embedded NAME KEY ADDRESS CONTACT...
package main

import (
	"context"
	"os"

	"github.com/starlingmesh/starling"
	"github.com/starlingmesh/starling/bench/apps/starling/app"
	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	load.Exit(run(context.Background(), starling.Config{Cluster: "bench", Name: os.Args[1], Key: os.Args[2], Listen: os.Args[3], Contacts: os.Args[4:]}))
}

func run(ctx context.Context, config starling.Config) error {
	node, err := starling.Start(ctx, config)
	if err != nil {
		return err
	}
	c, err := node.Client(ctx, client.Options{Application: "bench"})
	if err != nil {
		return err
	}
	return app.Serve(ctx, c, config.Name)
}
