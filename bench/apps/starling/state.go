package main

import (
	"context"
	"errors"
	"iter"

	"golang.org/x/sync/errgroup"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

const writers = 16 // concurrent requests of Publish

// state is the application that reads and writes entries. It reads from a copy of the bucket that the Go package keeps.
func state(ctx context.Context, socket, name string) error {
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: "bench", Wait: true})
	if err != nil {
		return err
	}
	bucket := sidecar.Bucket(name)
	entries, err := bucket.Mirror(ctx)
	if err != nil {
		return err
	}
	put := func(ctx context.Context, key string, value []byte) error {
		return bucket.Hold(ctx, key, client.Bytes(value))
	}
	app := load.Application{
		Caller: func() (load.Call, error) {
			return func(context.Context, int) (int, error) { return len(entries.Get(load.Key(0))), nil }, nil
		},
		Put: put,
		Publish: func(ctx context.Context, messages iter.Seq[[]byte]) error {
			group, ctx := errgroup.WithContext(ctx)
			group.SetLimit(writers)
			i := 0
			for m := range messages {
				key := load.Key(i)
				group.Go(func() error { return put(ctx, key, m) })
				i++
			}
			return group.Wait()
		},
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
