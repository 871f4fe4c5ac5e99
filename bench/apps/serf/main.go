// Command serf runs a Serf node and its application in one process.
//
//	serf NAME HOST JOIN   listens at HOST, and joins the cluster of the node at JOIN
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/bench/load"
)

func main() { load.Exit(run(os.Args[1], os.Args[2], os.Args[3])) }

// run uses Serf's default configuration, which is for a LAN.
func run(name, host, join string) error {
	events := make(chan serf.Event, 4096)
	config := serf.DefaultConfig()
	config.NodeName, config.EventCh, config.LogOutput = name, events, io.Discard
	config.MemberlistConfig.BindAddr, config.MemberlistConfig.AdvertiseAddr = host, host
	config.MemberlistConfig.LogOutput = io.Discard
	node, err := serf.Create(config)
	if err != nil {
		return err
	}
	app := load.Application{
		Caller: func() (load.Call, error) { return query(node), nil },
		Put:    func(_ context.Context, _ string, value []byte) error { return node.UserEvent(load.Timed, value, false) },
		// Each node gets all events anyway.
		Subscribe: func(context.Context, string, func([]byte)) error { return nil },
		Watch:     func(context.Context) {},
	}
	go func() {
		for e := range events {
			handle(&app, e)
		}
	}()
	go leaveOnSignal(node)
	for join != host {
		if _, err := node.Join([]string{join}, false); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond) // the other node has not started yet
	}
	return app.Serve(context.Background())
}

// leaveOnSignal stops in an orderly way, as a sidecar does.
func leaveOnSignal(node *serf.Serf) {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
	load.Exit(node.Leave())
}

func handle(app *load.Application, event serf.Event) {
	switch e := event.(type) {
	case *serf.Query:
		_ = e.Respond(e.Payload) // an error means that the response is too late
	case serf.UserEvent:
		app.Inbox.Add(e.Payload)
	case serf.MemberEvent:
		for _, m := range e.Members {
			app.Members.Set(m.Name, m.Status == serf.StatusAlive)
		}
	}
}

// query sends a query to all nodes. Serf does not know which nodes received it, so the caller must know when it has all replies.
// If one is missing, the query takes the whole timeout of Serf.
func query(node *serf.Serf) load.Call {
	return func(_ context.Context, r load.Request) (int, error) {
		q, err := node.Query("echo", r.Payload, nil)
		if err != nil {
			return 0, err
		}
		defer q.Close()
		have := 0
		for range q.ResponseCh() {
			if have++; have == r.Replies {
				break
			}
		}
		return have, nil
	}
}
