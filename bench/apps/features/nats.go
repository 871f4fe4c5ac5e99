package main

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/starlingmesh/starling/bench/load"
)

// A natsAgent uses subjects for both methods and topics.
type natsAgent struct {
	conn    *nats.Conn
	replies *nats.Subscription // to multicalls
}

func withNATS(_ context.Context, url string) (operations, error) {
	conn, err := nats.Connect(url, nats.Timeout(patience))
	if err != nil {
		return nil, err
	}
	replies, err := conn.SubscribeSync(nats.NewInbox())
	a := natsAgent{conn, replies}
	return operations{
		"serve":     a.serve,
		"call":      a.call,
		"multicall": a.multicall,
		"register":  a.subscribe,
		"abcast":    a.publish,
		"subscribe": a.subscribe,
		"publish":   a.publish,
		"burst":     a.burst,
		"flush":     a.flush,
	}, err
}

// serve connects a worker. The feature call has only one, so its request needs no subject for the node.
func (a natsAgent) serve(_ context.Context, s step) error {
	worker, err := nats.Connect(a.conn.ConnectedUrl(), nats.Timeout(patience))
	if err != nil {
		return err
	}
	_, err = worker.Subscribe(s.Name, func(m *nats.Msg) {
		if err := echo(m); err != nil {
			load.Exit(err)
		}
	})
	return errors.Join(err, worker.FlushTimeout(patience))
}

func echo(m *nats.Msg) error {
	value, err := decode(m.Data)
	if err != nil {
		return err
	}
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return m.Respond(text)
}

func (a natsAgent) call(_ context.Context, s step) error {
	text, err := json.Marshal(s.value())
	if err != nil {
		return err
	}
	reply, err := a.conn.Request(s.Name, text, patience)
	if err != nil {
		return err
	}
	_, err = decode(reply.Data)
	return err
}

func (a natsAgent) multicall(_ context.Context, s step) error {
	text, err := json.Marshal(s.value())
	if err != nil {
		return err
	}
	if err := a.conn.PublishRequest(s.Name, a.replies.Subject, text); err != nil {
		return err
	}
	for range s.Items {
		reply, err := a.replies.NextMsg(patience)
		if err != nil {
			return err
		}
		if _, err := decode(reply.Data); err != nil {
			return err
		}
	}
	return nil
}

func (a natsAgent) subscribe(ctx context.Context, s step) error {
	_, err := a.conn.Subscribe(s.Numbered(s.index), func(m *nats.Msg) { arrive(decode(m.Data)) })
	return errors.Join(err, a.flush(ctx, s))
}

func (a natsAgent) publish(ctx context.Context, s step) error {
	return errors.Join(a.burst(ctx, s), a.flush(ctx, s))
}

func (a natsAgent) burst(_ context.Context, s step) error {
	text, err := json.Marshal(s.value())
	if err != nil {
		return err
	}
	return a.conn.Publish(s.Numbered(0), text)
}

func (a natsAgent) flush(context.Context, step) error { return a.conn.FlushTimeout(patience) }
