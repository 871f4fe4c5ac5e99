package main

import (
	"context"

	"github.com/starlingmesh/starling/bench/features"
	"github.com/starlingmesh/starling/rpc/client"
)

type starlingAgent struct {
	app  *client.Client
	copy *client.Mirror // for get
}

func withStarling(ctx context.Context, socket string) (operations, error) {
	app, err := client.Dial(ctx, client.Options{Socket: socket})
	a := &starlingAgent{app: app}
	return operations{
		"serve":     a.serve,
		"call":      a.call,
		"multicall": a.multicall,
		"register":  a.register,
		"abcast":    a.abcast,
		"subscribe": a.subscribe,
		"publish":   a.publisher(),
		"burst":     a.publisher(client.NoWait()),
		"flush":     func(ctx context.Context, _ step) error { return app.Flush(ctx) },
		"members":   a.members,
		"put":       a.put,
		"hold":      a.hold,
		"get":       a.get,
		"prefix":    a.prefix,
		"list":      a.list,
		"mirror":    a.mirror,
		"watch":     a.watch,
	}, err
}

func decodePayload(p client.Payload) (value records, err error) {
	err = p.Decode(&value)
	return value, err
}

func (a *starlingAgent) serve(ctx context.Context, s step) error {
	worker, err := client.Dial(ctx, client.Options{Socket: a.app.Socket()})
	if err != nil {
		return err
	}
	echo := func(_ context.Context, value records) (records, error) { return value, nil }
	return worker.Handle(ctx, s.Name, client.JSONHandler(echo))
}

func (a *starlingAgent) call(ctx context.Context, s step) error {
	payload, err := client.JSON(s.value())
	if err != nil {
		return err
	}
	reply, err := a.app.Call(ctx, features.Target, s.Name, payload, client.Timeout(patience))
	if err != nil {
		return err
	}
	if err := reply.Check(); err != nil {
		return err
	}
	_, err = decodePayload(reply.Payload)
	return err
}

func (a *starlingAgent) multicall(ctx context.Context, s step) error {
	replies, results, err := client.MulticallJSON[records](ctx, a.app, s.Name, s.value(),
		client.ExceptSelf(), client.AllApplications(), client.Timeout(patience))
	if err != nil {
		return err
	}
	if err := results.Err(); err != nil {
		return err
	}
	return expect(len(replies), s.Items)
}

func (a *starlingAgent) register(ctx context.Context, s step) error {
	return a.app.Handle(ctx, s.Numbered(s.index), func(_ context.Context, r *client.Request) (client.Payload, error) {
		arrive(decodePayload(r.Payload))
		return client.Payload{}, nil
	})
}

func (a *starlingAgent) abcast(ctx context.Context, s step) error {
	payload, err := client.JSON(s.value())
	if err != nil {
		return err
	}
	_, err = a.app.Abcast(ctx, s.Numbered(0), payload, client.ExceptSelf())
	return err
}

func (a *starlingAgent) subscribe(ctx context.Context, s step) error {
	events, err := a.app.Listen(ctx, s.Numbered(s.index))
	if err != nil {
		return err
	}
	go func() { // runs until the agent ends
		for event, err := range events {
			if err != nil {
				return
			}
			if event.Gap == 0 {
				arrive(decodePayload(event.Payload))
			}
		}
	}()
	return nil
}

func (a *starlingAgent) publisher(options ...client.CallOption) func(context.Context, step) error {
	return func(ctx context.Context, s step) error {
		payload, err := client.JSON(s.value())
		if err != nil {
			return err
		}
		_, err = a.app.Publish(ctx, s.Numbered(0), payload, options...)
		return err
	}
}

func (a *starlingAgent) members(ctx context.Context, s step) error {
	members, err := a.app.Members(ctx)
	if err != nil {
		return err
	}
	return expect(len(members), s.Items)
}
