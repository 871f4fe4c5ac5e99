package starling_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling"
	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/node"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	"github.com/starlingmesh/starling/rpc/client"
)

func clientOfOneNode(t *testing.T) *client.Client {
	t.Helper()
	c := must(start(t, configOf("a")).Client(t.Context(), client.Options{}))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestCallersAndHandlersInOneProcessShareNoBytes(t *testing.T) {
	c, reply := clientOfOneNode(t), []byte("reply")
	err := c.Handle(t.Context(), "m", func(_ context.Context, r *client.Request) (client.Payload, error) {
		clear(r.Payload.Data)
		return client.Bytes(reply), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	request, patient := client.Text("request"), client.Timeout(time.Minute)
	for range 10 { // the first calls can need the connection
		one, all := must(c.Call(t.Context(), "a", "m", request, patient)), must(c.Multicall(t.Context(), "m", request, patient))
		for _, v := range []client.NodeVerdict{*one, all.Verdicts[0]} {
			if v.Payload.String() != "reply" || request.String() != "request" {
				t.Fatalf("the request is %q after the result %+v", request, v)
			}
			clear(v.Payload.Data)
		}
	}
}

func TestACallInOneProcessRejectsInvalidText(t *testing.T) {
	c, ctx := clientOfOneNode(t), t.Context()
	must(c.Multicall(ctx, "starling.ping", client.Payload{}, client.Timeout(time.Minute)))
	_, node := c.Call(ctx, "\xff", "m", client.Payload{})
	_, key := c.Call(ctx, "", "m", client.Payload{}, client.OwnerOf("\xff"))
	_, zone := c.Multicall(ctx, "m", client.Payload{}, client.InZone("\xff"))
	for _, err := range []error{node, key, zone} {
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "BAD_REQUEST" {
			t.Errorf("got %v, want BAD_REQUEST", err)
		}
	}
}

// countedConn counts the writes to a connection.
type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestCallsInOneProcessNeedNoConnection(t *testing.T) {
	cfg := config.Default()
	cfg.Cluster, cfg.Name, cfg.Listen, cfg.API.Socket, cfg.Security.Key = "c", "a", "127.0.0.1:0", "", config.Secret(starling.NewKey())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	n := must(node.New(ctx, node.Options{Config: cfg, Log: node.UseLogger(slog.New(slog.DiscardHandler))}))
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(ctx) })
	defer running.Wait()
	defer cancel()
	var writes atomic.Int64
	c := must(client.Dial(ctx, client.Options{Dial: func(ctx context.Context) (net.Conn, error) {
		a, b := memnet.Pipe()
		ours, theirs := rawsession.WithShortcut(countedConn{a, &writes}, countedConn{b, &writes})
		return theirs, n.ServeApplication(ctx, ours)
	}}))
	defer c.Close()
	if err := c.Handle(ctx, "m", func(_ context.Context, r *client.Request) (client.Payload, error) { return r.Payload, nil }); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Call(ctx, "\xff", "m", client.Payload{}); err == nil {
		t.Error("a frame that cannot be encoded was sent")
	}
	for writes.Swap(0) > 0 { // until both ends have processed the registration; otherwise ctx ends the calls
		must(c.Call(ctx, "a", "m", client.Text("one")))
		must(c.Multicall(ctx, "m", client.Text("all")))
	}
}
