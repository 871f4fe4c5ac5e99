// Command starling is the benchmark application that runs next to each Starling sidecar. It must also compile with the last release.
//
//	starling app SOCKET NAME            makes calls and publishes messages
//	starling state SOCKET               reads and writes entries of the replicated state
//	starling forwarded SOCKET ADDRESS   serves HTTP at the address, and calls the method that the sidecars forward to it
//	starling loop ADDRESS ADDRESS...    serves HTTP at the first address, and sends requests to the others without a sidecar
package main

import (
	"context"
	"os"

	"github.com/starlingmesh/starling/bench/apps/starling/app"
	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

func main() {
	switch ctx, socket := context.Background(), os.Args[2]; os.Args[1] {
	case "state":
		load.Exit(state(ctx, socket))
	case "forwarded":
		load.Exit(forwarded(ctx, socket, os.Args[3]))
	case "loop":
		load.Exit(loop(ctx, os.Args[2], os.Args[3:]))
	default:
		load.Exit(serve(ctx, socket, os.Args[3]))
	}
}

func serve(ctx context.Context, socket, name string) error {
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: "bench", Wait: true})
	if err != nil {
		return err
	}
	return app.Serve(ctx, sidecar, name)
}
