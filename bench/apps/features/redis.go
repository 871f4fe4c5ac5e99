package main

import (
	"context"
	"encoding/json"

	"github.com/redis/go-redis/v9"

	"github.com/starlingmesh/starling/bench/features"
)

// A redisAgent keeps a bucket in a hash, and announces each write in a channel of the same name.
type redisAgent struct{ server *redis.Client }

func withRedis(_ context.Context, address string) (operations, error) {
	a := redisAgent{redis.NewClient(&redis.Options{Addr: address, ReadTimeout: patience})}
	return operations{
		"put":    a.put,
		"get":    a.get,
		"prefix": a.prefix,
		"list":   a.list,
		"mirror": a.mirror,
		"watch":  a.watch,
	}, nil
}

func (a redisAgent) put(ctx context.Context, s step) error {
	key, value := s.entry()
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	both := a.server.Pipeline()
	both.HSet(ctx, s.Name, key, text)
	both.Publish(ctx, s.Name, text)
	_, err = both.Exec(ctx)
	return err
}

func (a redisAgent) get(ctx context.Context, s step) error {
	text, err := a.server.HGet(ctx, s.Name, features.Key(0)).Bytes()
	if err != nil {
		return err
	}
	_, err = decode(text)
	return err
}

func (a redisAgent) prefix(ctx context.Context, s step) error {
	// With a count above the size of the hash, one request scans all of it.
	pair, _, err := a.server.HScan(ctx, s.Name, 0, features.Key(0)+"*", 2*int64(s.Items)).Result()
	if err != nil {
		return err
	}
	if err := expect(len(pair)/2, 1); err != nil {
		return err
	}
	_, err = decode([]byte(pair[1]))
	return err
}

func (a redisAgent) list(ctx context.Context, s step) error {
	entries, err := a.server.HGetAll(ctx, s.Name).Result()
	if err != nil {
		return err
	}
	for _, text := range entries {
		if _, err := decode([]byte(text)); err != nil {
			return err
		}
	}
	return expect(len(entries), s.Items)
}

// follow subscribes to the changes on a new connection, and then loads the hash.
func (a redisAgent) follow(ctx context.Context, s step) (*redis.PubSub, error) {
	changes := a.server.Subscribe(ctx, s.Name)
	if _, err := changes.Receive(ctx); err != nil { // the confirmation
		return nil, err
	}
	return changes, a.list(ctx, s)
}

func (a redisAgent) mirror(ctx context.Context, s step) error {
	changes, err := a.follow(ctx, s)
	if err != nil {
		return err
	}
	return changes.Close()
}

func (a redisAgent) watch(ctx context.Context, s step) error {
	changes, err := a.follow(ctx, s)
	if err != nil {
		return err
	}
	arrivals.Add(int64(s.Items))
	go func() { // runs until the agent ends
		for {
			m, err := changes.ReceiveMessage(ctx)
			if err != nil {
				return
			}
			arrive(decode([]byte(m.Payload)))
		}
	}()
	return nil
}
