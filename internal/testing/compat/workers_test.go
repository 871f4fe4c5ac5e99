package compat

import (
	"context"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/rpc/client"
)

// A sidecar before 0.8.0 gives a one-way request to only one of its applications.
func TestAConfirmedAbcastReachesAllWorkersOfAnOldSidecar(t *testing.T) {
	begin(t)
	const workers = 3
	receiver := old.start(t, "receiver", nil)
	for range workers {
		app := must(client.Dial(t.Context(), client.Options{Socket: receiver.socket()}))(t)
		defer app.Close()
		handle := func(context.Context, *client.Request) (client.Payload, error) { return client.Payload{}, nil }
		if err := app.Handle(t.Context(), "cache.delete", handle); err != nil {
			t.Fatal(err)
		}
	}
	sender := current.start(t, "sender", receiver.joining())
	eventually(t, func() error { return contains(sender.do(t, "members"), "cache.delete") })
	for _, confirm := range []string{"node", "handler"} {
		said := sender.do(t, "abcast cache.delete --node receiver --applications all --timeout 1m --confirm "+confirm)
		if strings.Count(said, " delivered ") != workers {
			t.Errorf("with --confirm %s, not each worker has a result: %s", confirm, said)
		}
	}
}
