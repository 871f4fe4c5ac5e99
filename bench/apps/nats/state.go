package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/starlingmesh/starling/bench/load"
)

const bucket = "bench"

// serveState runs the application that reads and writes entries. They are in memory, on three servers.
func serveState(ctx context.Context, url string) error {
	conn, err := connect(url)
	if err != nil {
		return err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	entries, err := open(ctx, js)
	if err != nil {
		return err
	}
	app := load.Application{
		Caller: func() (load.Call, error) {
			return func(ctx context.Context, _ load.Request) (int, error) {
				_, err := entries.Get(ctx, load.Key(0))
				return 1, err
			}, nil
		},
		Put: func(ctx context.Context, key string, value []byte) error {
			_, err := entries.Put(ctx, key, value)
			return err
		},
	}
	watcher, err := entries.WatchAll(ctx)
	if err != nil {
		return err
	}
	go func() {
		for e := range watcher.Updates() {
			if e != nil { // nil: all earlier entries have arrived
				app.Inbox.Add(e.Value())
			}
		}
		load.Exit(errors.New("the watch has ended"))
	}()
	return app.Serve(ctx)
}

// open creates the bucket, unless another node has created it. The servers need some seconds to elect a leader.
func open(ctx context.Context, js jetstream.JetStream) (jetstream.KeyValue, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		attempt, end := context.WithTimeout(ctx, 5*time.Second)
		entries, err := js.CreateKeyValue(attempt, jetstream.KeyValueConfig{Bucket: bucket, Replicas: 3, Storage: jetstream.MemoryStorage})
		end()
		if err == nil {
			return entries, nil
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("create the bucket within %v: %w", patience, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
