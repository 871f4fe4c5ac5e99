package localcluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

func TestTheWaitForTheClusterEndsWithTheLastWordsOfAProcess(t *testing.T) {
	const runs = "sleep 600"
	const fails = "echo no luck; exit 3"
	for _, c := range []struct{ who, sidecar, app string }{{"application", runs, fails}, {"sidecar", fails, runs}} {
		t.Run(c.who, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			f, err := New(Options{Nodes: 1})
			must(err)
			defer func() { must(f.Close()) }()
			b := f.nodes[0]
			b.sidecar, err = f.spawn.start(b.file("log"), nil, "sh", "-c", c.sidecar)
			must(err)
			b.app, err = f.spawn.start(b.file("app.log"), nil, "sh", "-c", c.app)
			must(err)
			b.client, err = client.Dial(ctx, client.Options{Socket: b.Socket(), Optional: true})
			must(err)
			want := c.who + " of node-1 has exited (exit status 3)\nno luck"
			if err := f.AwaitAll(ctx, 1); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}
