package main

import (
	"context"
	"errors"
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/starlingmesh/starling/bench/load"
)

// serveApp runs the application of the node with this name.
func serveApp(url, name string) error {
	conn, err := connect(url)
	if err != nil {
		return err
	}
	subscribe := func(subject string, handle nats.MsgHandler) error {
		s, err := conn.Subscribe(subject, handle)
		if err != nil {
			return err
		}
		return s.SetPendingLimits(-1, -1) // with the default limits, the client library drops messages of a burst
	}
	inboxes := map[string]string{} // the subject for the casts to a node
	app := load.Application{
		Caller: func() (load.Call, error) { return caller(conn) },
		Subscribe: func(_ context.Context, topic string, receive func([]byte)) error {
			return errors.Join(subscribe(topic, func(m *nats.Msg) { receive(m.Data) }), conn.Flush())
		},
		Publish: func(_ context.Context, topic string, payload []byte) error { return conn.Publish(topic, payload) },
		PublishTraced: func(_ context.Context, topic, header string, payload []byte) error {
			return conn.PublishMsg(&nats.Msg{Subject: topic, Header: nats.Header{load.HeaderName: {header}}, Data: payload})
		},
		Cast: func(_ context.Context, node string, payload []byte) error {
			subject, ok := inboxes[node]
			if !ok {
				subject = "cast." + node
				inboxes[node] = subject
			}
			return conn.Publish(subject, payload)
		},
		Flush: func(context.Context) error { return conn.FlushTimeout(patience) },
		Put:   func(_ context.Context, _ string, value []byte) error { return conn.Publish(load.Timed, value) },
	}
	if name != load.Guest {
		err = errors.Join( // the caller notices a reply that cannot be sent
			subscribe("cast."+name, func(m *nats.Msg) { app.Counter.Add(m.Data) }),
			subscribe("call."+name, func(m *nats.Msg) { _ = m.Respond(m.Data) }),
			subscribe("call."+load.All, func(m *nats.Msg) { _ = m.Respond(m.Data[:load.Small]) }))
	}
	if err != nil {
		return err
	}
	return app.Serve(context.Background())
}

// caller has one subscription for the replies to all its calls, as nats.Conn.Request has.
func caller(conn *nats.Conn) (load.Call, error) {
	replies, inbox, calls := make(chan *nats.Msg, 1024), nats.NewInbox(), 0
	_, err := conn.ChanSubscribe(inbox+".*", replies)
	return func(ctx context.Context, r load.Request) (int, error) {
		calls++
		mine := inbox + "." + strconv.Itoa(calls)
		if err := conn.PublishRequest("call."+r.To, mine, r.Payload); err != nil {
			return 0, err
		}
		for have := 0; have < r.Replies; {
			select {
			case m := <-replies:
				if m.Subject == mine && len(m.Data) > 0 { // an empty one is the server's "no responders"
					have++
				}
			case <-ctx.Done():
				return have, nil
			}
		}
		return r.Replies, nil
	}, err
}
