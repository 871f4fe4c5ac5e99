package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

var optional = client.Options{Optional: true, Log: slog.New(slog.DiscardHandler)}

// wantEntries waits until a bucket has a number of entries.
func wantEntries(c *nodetest.Cluster, bucket *client.Bucket, count int) {
	c.Await("the entries are written", time.Minute, func() error {
		entries, err := bucket.Entries(c.Context())
		if err != nil || len(entries) != count {
			return fmt.Errorf("%d entries, error %w", len(entries), err)
		}
		return nil
	})
}

func TestAnOptionalClientCatchesUpAfterEachKindOfAbsence(t *testing.T) {
	for name, test := range map[string]struct {
		isConnected bool // at first
		leave, back func(*nodetest.Node)
		wait        time.Duration // for all declarations
	}{
		"missing":     {false, (*nodetest.Node).Kill, (*nodetest.Node).Start, 0},
		"hanging":     {false, (*nodetest.Node).Pause, (*nodetest.Node).Resume, 2 * time.Second},
		"lost":        {true, (*nodetest.Node).Kill, (*nodetest.Node).Start, 0},
		"hangs later": {true, (*nodetest.Node).Pause, (*nodetest.Node).Resume, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c := nodetest.Start(t, nodetest.Options{Nodes: 1})
				var app *nodetest.App
				if test.isConnected {
					app = c.Node(1).Connect(optional)
				}
				test.leave(c.Node(1))
				c.Sleep(time.Second)
				began := time.Now()
				if !test.isConnected {
					app = c.Node(1).Connect(optional)
				}
				succeeds(t, app.Handle(ctx, "m", echo))
				events, err := app.Listen(ctx, "t")
				succeeds(t, err)
				succeeds(t, app.Bucket("b").OptionalHold(ctx, "k", client.Text("v")))
				mirror := app.Bucket("b").OptionalMirror(ctx)
				if took := time.Since(began); took > test.wait {
					t.Errorf("the declarations took %v, want at most %v", took, test.wait)
				}

				test.back(c.Node(1))
				c.Sleep(10 * time.Second)
				if _, ok := mirror.Value("k"); !ok {
					t.Error("the mirror does not have the held entry")
				}
				if v, err := app.Call(ctx, "node-1", "m", client.Payload{}); err != nil || !v.OK() {
					t.Errorf("the call returned %v, %v", v, err)
				}
				_, err = app.Publish(ctx, "t", client.Text("first"))
				succeeds(t, err)
				next, stop := iter.Pull2(events)
				defer stop()
				if e, err, _ := next(); e.Gap == 0 {
					t.Errorf("the subscription began with %v, %v, want a gap", e, err)
				}
			})
		})
	}
}

func TestAnOptionalClientWithAHealthySidecarReturnsRefusalsAndHasNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := nodetest.Start(t, nodetest.Options{Nodes: 1})
		app := c.Node(1).Connect(optional)
		events, err := app.Listen(ctx, "t")
		succeeds(t, err)
		_, err = app.Publish(ctx, "t", client.Text("first"))
		succeeds(t, err)
		for e := range events {
			if e.Gap > 0 {
				t.Error("the subscription began with a gap")
			}
			break
		}
		mirror := app.Bucket("b").OptionalMirror(ctx)
		succeeds(t, app.Bucket("b").OptionalHold(ctx, "k", client.Text("v")))
		if _, ok := mirror.Value("k"); !ok {
			t.Error("the mirror does not have the held entry")
		}
		for _, err := range []error{
			app.Handle(ctx, "starling.reserved", echo),
			app.Bucket("starling.reserved").OptionalHold(ctx, "k", client.Payload{}),
		} {
			if _, ok := errors.AsType[*client.Error](err); !ok {
				t.Errorf("got %v, want a refusal", err)
			}
		}
	})
}

func TestOptionalEntriesAreWrittenAlsoIfTheSidecarIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 1})
		bucket := c.Node(1).Connect(optional).Bucket("b")
		ended, cancel := context.WithCancel(t.Context())
		cancel() // so all writes are open at the same time
		const count = 2000
		for i := range count {
			succeeds(t, bucket.OptionalHold(ended, strconv.Itoa(i), client.Payload{}))
		}
		wantEntries(c, bucket, count)
	})
}

func TestAnOptionalClientFindsASocketThatAppearsLater(t *testing.T) {
	options := optional
	options.Socket = os.Getenv(client.EnvSocket) + ".late"
	t.Cleanup(func() { _ = os.Remove(options.Socket) })
	app, err := client.Dial(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	succeeds(t, os.Symlink(os.Getenv(client.EnvSocket), options.Socket))
	_, err = app.Call(t.Context(), "node-1", "cache.size", client.Payload{}, client.Timeout(time.Minute))
	if err != nil || app.Socket() != options.Socket {
		t.Errorf("got %v with the socket %q", err, app.Socket())
	}
}
