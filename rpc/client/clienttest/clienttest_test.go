package clienttest_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/health"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/client/clienttest"
)

// counter is an application that serves the number of its requests.
func counter(t *testing.T, socket string, served string) *client.Client {
	t.Helper()
	app, err := client.Dial(t.Context(), client.Options{Socket: socket})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = app.Close() })
	if err := app.Handle(t.Context(), "served", func(context.Context, *client.Request) (client.Payload, error) { return client.Text(served), nil }); err != nil {
		t.Fatal(err)
	}
	return app
}

// results returns the verdicts of a call to all nodes, by node.
func results(t *testing.T, app *client.Client) map[string]client.Verdict {
	t.Helper()
	r, err := app.Multicall(t.Context(), "served", client.Payload{}, client.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]client.Verdict{}
	for _, v := range r.Verdicts {
		all[v.Name] = v.Verdict
	}
	return all
}

func TestAClusterFailsAndRecovers(t *testing.T) {
	cluster := clienttest.Start(t, 3)
	app := counter(t, cluster.Socket("node-1"), "10")
	counter(t, cluster.Socket("node-2"), "20")
	// A node without any method would hold the first call until its application has started.
	other, err := client.Dial(t.Context(), client.Options{Socket: cluster.Socket("node-3")})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	nothing := func(context.Context, *client.Request) (client.Payload, error) { return client.Payload{}, nil }
	if err := other.Handle(t.Context(), "other", nothing); err != nil {
		t.Fatal(err)
	}
	if got := results(t, app); len(got) != 3 || got["node-1"] != client.Replied || got["node-2"] != client.Replied || got["node-3"] != client.NoHandler {
		t.Errorf("got %v", got)
	}

	until := func(what string, reached func(map[string]client.Verdict) bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for got := results(t, app); !reached(got); got = results(t, app) {
			select {
			case <-ctx.Done():
				t.Fatalf("%s: the last results are %v", what, got)
			case <-time.After(10 * time.Millisecond): // it always expires
			}
		}
	}
	cluster.Kill("node-2")
	until("killed", func(got map[string]client.Verdict) bool { return got["node-2"] == client.Down })
	cluster.Start("node-2")
	until("started", func(got map[string]client.Verdict) bool { return got["node-2"] == client.Replied })

	cluster.Cut("node-3", "node-1")
	cluster.Cut("node-3", "node-2")
	until("cut", func(got map[string]client.Verdict) bool { return got["node-3"] == client.Down })
	cluster.Heal()
	until("healed", func(got map[string]client.Verdict) bool { return got["node-3"] == client.NoHandler })
}

func TestTheNodesCanBeInAStateGroup(t *testing.T) {
	cluster := clienttest.Start(t, 2, "shop")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := counter(t, cluster.Socket("node-1"), "").Bucket("carts@shop").Put(ctx, "ada", client.Text("milk")); err != nil {
		t.Fatal(err)
	}
	carts, err := counter(t, cluster.Socket("node-2"), "").Bucket("carts@shop").Mirror(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for key := range carts.Changes(ctx) {
		if key == "ada" {
			return
		}
	}
	t.Error("the entry has not reached node-2")
}

func TestTheNodesHaveJoinedAndAreReady(t *testing.T) {
	cluster := clienttest.Start(t, 2)
	for _, name := range []string{"node-1", "node-2"} {
		s, err := counter(t, cluster.Socket(name), "").Status(t.Context())
		if err != nil || !s.Joined || !s.Ready {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
	}
}

// panicking turns the end of a test into a panic with its message.
type panicking struct{ testing.TB }

func (panicking) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func TestAMistypedNameEndsTheTest(t *testing.T) {
	cluster := clienttest.Start(panicking{t}, 1)
	for name, method := range map[string]func(string){
		"Kill":   cluster.Kill,
		"Start":  cluster.Start,
		"Socket": func(node string) { cluster.Socket(node) },
		"Cut":    func(node string) { cluster.Cut("node-1", node) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if message, _ := recover().(string); !strings.Contains(message, "node1") {
					t.Errorf("got the message %q, want one that names node1", message)
				}
			}()
			method("node1")
		})
	}
}

func TestAClusterSavesNoEntries(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("STATE_DIRECTORY", directory)
	status, err := counter(t, clienttest.Start(t, 1).Socket("node-1"), "").Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	savesNothing := false
	for _, f := range status.GetFindings() {
		savesNothing = savesNothing || f.GetWhat() == health.WhatSavesNothing
	}
	if files, _ := os.ReadDir(directory); !savesNothing || len(files) > 0 {
		t.Errorf("got the findings %v and the files %v", status.GetFindings(), files)
	}
}
