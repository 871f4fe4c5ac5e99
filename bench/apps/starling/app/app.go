// Package app is the benchmark application for calls and messages, with a sidecar or with an embedded node.
package app

import (
	"context"
	"errors"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

// Serve obeys orders until standard input ends.
func Serve(ctx context.Context, c *client.Client, name string) error {
	noWait := []client.CallOption{client.NoWait()}
	plain := func(ctx context.Context, topic string, payload []byte) error {
		_, err := c.Publish(ctx, topic, client.Bytes(payload))
		return err
	}
	app := load.Application{
		Caller: func() (load.Call, error) { return caller(c), nil },
		Subscribe: func(ctx context.Context, topic string, receive func([]byte)) error {
			// The subscription is in effect after the warm-up.
			go Subscribe(ctx, c, topic, receive)
			return nil
		},
		Publish: func(ctx context.Context, topic string, payload []byte) error {
			_, err := c.Publish(ctx, topic, client.Bytes(payload), noWait...)
			return err
		},
		PublishTraced: func(ctx context.Context, topic, header string, payload []byte) error {
			_, err := c.Publish(ctx, topic, client.Bytes(payload), client.NoWait(), client.Metadata(load.HeaderName, header))
			return err
		},
		PublishPlain: plain,
		Cast: func(ctx context.Context, node string, payload []byte) error {
			return c.Cast(ctx, node, "bench.count", client.Bytes(payload), noWait...)
		},
		Flush: c.Flush,
		Put:   func(ctx context.Context, _ string, value []byte) error { return plain(ctx, load.Timed, value) },
	}
	app.Watch = func(ctx context.Context) { watch(ctx, c, &app.Members) }
	if name != load.Guest {
		err := errors.Join(
			c.Handle(ctx, "bench.count", func(_ context.Context, r *client.Request) (client.Payload, error) {
				app.Counter.Add(r.Payload.Data)
				return client.Payload{}, nil
			}),
			c.Handle(ctx, "bench.echo", func(_ context.Context, r *client.Request) (client.Payload, error) { return r.Payload, nil }),
			c.Handle(ctx, "bench.all", func(_ context.Context, r *client.Request) (client.Payload, error) {
				return client.Bytes(r.Payload.Data[:load.Small]), nil
			}))
		if err != nil {
			return err
		}
	}
	return errors.Join(app.Serve(ctx), c.Close())
}

// Subscribe passes the messages of a topic to receive, until ctx ends.
func Subscribe(ctx context.Context, c *client.Client, topic string, receive func([]byte)) {
	for event, err := range c.Subscribe(ctx, topic) {
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			load.Exit(err)
		}
		if event.Gap == 0 {
			receive(event.Payload.Data)
		}
	}
}

func watch(ctx context.Context, c *client.Client, members *load.Members) {
	for change, err := range c.Watch(ctx) {
		if err != nil {
			load.Exit(err)
		}
		members.Set(change.Member.Name, change.Event != "down" && change.Event != "left")
	}
}

func caller(c *client.Client) load.Call {
	return func(ctx context.Context, r load.Request) (int, error) {
		if r.To == load.All {
			results, err := c.Multicall(ctx, "bench.all", client.Bytes(r.Payload))
			if err != nil {
				return 0, err
			}
			return results.Summary.Replied, nil
		}
		result, err := c.Call(ctx, r.To, "bench.echo", client.Bytes(r.Payload))
		if err != nil || len(result.Payload.Data) != len(r.Payload) {
			return 0, err
		}
		return 1, nil
	}
}
