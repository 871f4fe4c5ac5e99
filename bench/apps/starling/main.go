// Command starling is the benchmark application that runs next to each Starling sidecar.
//
//	starling calls SOCKET   makes calls and publishes messages
//	starling state SOCKET   reads and writes entries of the replicated state
//	starling group SOCKET   does the same in the state group "all"
//	starling forwarded SOCKET ADDRESS   serves HTTP at the address, and calls the method that the sidecars forward to it
//	starling loop ADDRESS ADDRESS...    serves HTTP at the first address, and sends requests to the others without a sidecar
package main

import (
	"context"
	"errors"
	"iter"
	"os"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	method = "bench.echo"
	topic  = "bench"
)

func main() {
	switch ctx, socket := context.Background(), os.Args[2]; os.Args[1] {
	case "state":
		load.Exit(state(ctx, socket, "bench"))
	case "group":
		load.Exit(state(ctx, socket, "bench@all"))
	case "forwarded":
		load.Exit(forwarded(ctx, socket, os.Args[3]))
	case "loop":
		load.Exit(loop(ctx, os.Args[2], os.Args[3:]))
	default:
		load.Exit(calls(ctx, socket))
	}
}

func calls(ctx context.Context, socket string) error {
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: "bench", Wait: true})
	if err != nil {
		return err
	}
	app := load.Application{
		Caller: multicaller(sidecar),
		Publish: func(ctx context.Context, messages iter.Seq[[]byte]) error {
			for m := range messages {
				if _, err := sidecar.Publish(ctx, topic, client.Bytes(m), client.NoWait()); err != nil {
					return err
				}
			}
			return sidecar.Flush(ctx)
		},
	}
	go func() {
		for event, err := range sidecar.Subscribe(ctx, topic) {
			if err != nil {
				load.Exit(err)
			}
			app.Inbox.Add(event.Payload.Data)
		}
	}()
	echo := func(_ context.Context, r *client.Request) (client.Payload, error) { return r.Payload, nil }
	if err := sidecar.Handle(ctx, method, echo); err != nil {
		return err
	}
	return errors.Join(app.Serve(ctx), sidecar.Close())
}

func multicaller(sidecar *client.Client) func() (load.Call, error) {
	return func() (load.Call, error) {
		return func(ctx context.Context, _ int) (int, error) {
			results, err := sidecar.Multicall(ctx, method, client.Bytes(make([]byte, load.Size)))
			if err != nil {
				return 0, err
			}
			return results.Summary.Replied, nil
		}, nil
	}
}
