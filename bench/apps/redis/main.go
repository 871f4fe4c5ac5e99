// Command redis is the benchmark application for publish and subscribe with Redis. Each subscription has its own connection,
// which is the best case for a topic next to a slow one.
//
//	redis app ADDRESS     publishes messages
//	redis state ADDRESS   also writes entries, and announces each one in a message
package main

import (
	"context"
	"os"

	"github.com/redis/go-redis/v9"

	"github.com/starlingmesh/starling/bench/load"
)

func main() { load.Exit(run(context.Background(), os.Args[1], os.Args[2])) }

func run(ctx context.Context, role, address string) error {
	server := redis.NewClient(&redis.Options{Addr: address})
	publish := func(ctx context.Context, topic string, payload []byte) error {
		return server.Publish(ctx, topic, payload).Err()
	}
	app := load.Application{
		Subscribe: func(ctx context.Context, topic string, receive func([]byte)) error {
			return subscribe(ctx, server, topic, receive)
		},
		Publish:      publish,
		PublishPlain: publish,
		Flush:        func(context.Context) error { return nil },
		Put:          func(ctx context.Context, _ string, value []byte) error { return publish(ctx, load.Timed, value) },
	}
	if role == "state" {
		app.Put = func(ctx context.Context, key string, value []byte) error {
			both := server.Pipeline()
			both.Set(ctx, key, value, 0)
			both.Publish(ctx, load.Timed, value)
			_, err := both.Exec(ctx)
			return err
		}
		if err := app.Subscribe(ctx, load.Timed, app.Inbox.Add); err != nil {
			return err
		}
	}
	return app.Serve(ctx)
}

// subscribe passes the messages of a topic to receive, until ctx ends or Redis disconnects a slow subscriber.
func subscribe(ctx context.Context, server *redis.Client, topic string, receive func([]byte)) error {
	subscription := server.Subscribe(ctx, topic)
	context.AfterFunc(ctx, func() { _ = subscription.Close() })
	if _, err := subscription.Receive(ctx); err != nil { // the confirmation
		return err
	}
	go func() {
		for {
			m, err := subscription.ReceiveMessage(ctx)
			if err != nil {
				return
			}
			receive([]byte(m.Payload))
		}
	}()
	return nil
}
