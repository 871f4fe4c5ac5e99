package main

import (
	"context"
	"fmt"

	"github.com/starlingmesh/starling/bench/features"
	"github.com/starlingmesh/starling/rpc/client"
)

func (a *starlingAgent) put(ctx context.Context, s step) error {
	key, value := s.entry()
	payload, err := client.JSON(value)
	if err != nil {
		return err
	}
	return a.app.Bucket(s.Name).Put(ctx, key, payload)
}

func (a *starlingAgent) hold(ctx context.Context, s step) error {
	payload, err := client.JSON(s.value())
	if err != nil {
		return err
	}
	return a.app.Bucket(s.Name).Hold(ctx, features.Key(s.index), payload)
}

func (a *starlingAgent) get(ctx context.Context, s step) (err error) {
	if a.copy == nil {
		a.copy, err = a.app.Bucket(s.Name).Mirror(ctx)
	}
	if err != nil {
		return err
	}
	_, err = valueOf(a.copy, features.Key(0))
	return err
}

func valueOf(m *client.Mirror, key string) (records, error) {
	payload, ok := m.Value(key)
	if !ok {
		return nil, fmt.Errorf("the mirror lacks the key %s", key)
	}
	return decodePayload(payload)
}

func (a *starlingAgent) prefix(ctx context.Context, s step) error {
	return a.entries(ctx, s.Name, 1, client.Prefix(features.Key(0)))
}

func (a *starlingAgent) list(ctx context.Context, s step) error {
	return a.entries(ctx, s.Name, s.Items)
}

func (a *starlingAgent) entries(ctx context.Context, bucket string, want int, options ...client.CallOption) error {
	entries, err := a.app.Bucket(bucket).Entries(ctx, options...)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if _, err := decodePayload(entry.Value); err != nil {
			return err
		}
	}
	return expect(len(entries), want)
}

func (a *starlingAgent) mirror(ctx context.Context, s step) error {
	app, err := client.Dial(ctx, client.Options{Socket: a.app.Socket()})
	if err != nil {
		return err
	}
	defer func() { _ = app.Close() }() // it has sent nothing that could be lost
	m, err := app.Bucket(s.Name).Mirror(ctx)
	for i := 0; i < s.Items && err == nil; i++ {
		_, err = valueOf(m, features.Key(i))
	}
	return err
}

func (a *starlingAgent) watch(ctx context.Context, s step) error {
	m, err := a.app.Bucket(s.Name).Mirror(ctx)
	if err != nil {
		return err
	}
	go func() { // runs until the agent ends
		for key := range m.Changes(ctx) {
			arrive(valueOf(m, key))
		}
	}()
	return nil
}
