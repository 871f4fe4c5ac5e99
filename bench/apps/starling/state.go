package main

import (
	"context"
	"errors"

	calls "github.com/starlingmesh/starling/bench/apps/starling/app"
	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

// state is the application that reads and writes entries. It reads from a copy of the bucket that the Go package keeps.
func state(ctx context.Context, socket string) error {
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: "bench", Wait: true})
	if err != nil {
		return err
	}
	bucket := sidecar.Bucket("bench")
	entries, err := bucket.Mirror(ctx)
	if err != nil {
		return err
	}
	app := load.Application{
		Caller: func() (load.Call, error) {
			return func(context.Context, load.Request) (int, error) { return len(entries.Get(load.Key(0))), nil }, nil
		},
		Subscribe: func(ctx context.Context, topic string, receive func([]byte)) error {
			go calls.Subscribe(ctx, sidecar, topic, receive)
			return nil
		},
		Publish: func(ctx context.Context, topic string, payload []byte) error {
			_, err := sidecar.Publish(ctx, topic, client.Bytes(payload), client.NoWait())
			return err
		},
		Put: func(ctx context.Context, key string, value []byte) error {
			return bucket.Hold(ctx, key, client.Bytes(value))
		},
		Delete: bucket.Delete,
	}
	go func() {
		for key := range entries.Changes(ctx) {
			for _, e := range entries.Get(key) {
				app.Inbox.Add(e.Value.Data)
			}
		}
		load.Exit(errors.New("the watch has ended"))
	}()
	return errors.Join(app.Serve(ctx), sidecar.Close())
}
