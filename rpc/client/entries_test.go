package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/client/clienttest"
)

func dialNode(t *testing.T, cluster *clienttest.Cluster, node string) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Options{Socket: cluster.Socket(node)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// awaitEntries waits until the copy has exactly these entries of a key, written as "value on node".
func awaitEntries(t *testing.T, m *client.Mirror, key, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	text := func() string {
		var list []string
		for _, e := range m.Get(key) {
			list = append(list, fmt.Sprintf("%s on %s", e.Value, e.Node))
		}
		return strings.Join(list, ", ")
	}
	poll := time.NewTicker(time.Millisecond) // Changes does not report a key that was removed just before the loop began
	defer poll.Stop()
	for ; text() != want; <-poll.C {
		if ctx.Err() != nil {
			t.Fatalf("%s has the entries %q, want %q", key, text(), want)
		}
	}
}

func TestAnEntryLivesAsLongAsItsClient(t *testing.T) {
	cluster := clienttest.Start(t, 2)
	a, b := dialNode(t, cluster, "node-1"), dialNode(t, cluster, "node-2")
	m, err := b.Bucket("online").Mirror(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	online := a.Bucket("online")
	for _, value := range []string{"web", "app"} {
		if err := online.Hold(t.Context(), "ada", client.Text(value)); err != nil {
			t.Fatal(err)
		}
		awaitEntries(t, m, "ada", value+" on node-1")
	}
	if err := online.Hold(t.Context(), "ada", client.Bytes(make([]byte, 100_000))); !isRefused(err) {
		t.Errorf("a value that is too large: %v", err)
	}
	if err := online.Hold(t.Context(), "bob", client.Text("web")); err != nil {
		t.Fatal(err)
	}
	awaitEntries(t, m, "bob", "web on node-1")
	if err := online.Delete(t.Context(), "bob"); err != nil {
		t.Fatal(err)
	}
	awaitEntries(t, m, "bob", "")

	cluster.Kill("node-1")
	awaitEntries(t, m, "ada", "")
	cluster.Start("node-1")
	awaitEntries(t, m, "ada", "app on node-1")
	awaitEntries(t, m, "bob", "")

	_ = a.Close()
	awaitEntries(t, m, "ada", "")
	if all := m.All(); len(all) != 0 {
		t.Errorf("there are still entries: %v", all)
	}
}

func isRefused(err error) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Code == "BAD_REQUEST"
}

func TestAMirrorIsCurrentAgainAfterItsSidecarRestarted(t *testing.T) {
	cluster := clienttest.Start(t, 2)
	a, b := dialNode(t, cluster, "node-1"), dialNode(t, cluster, "node-2")
	for _, key := range []string{"ada", "bob"} {
		if err := a.Bucket("online").Hold(t.Context(), key, client.Text("web")); err != nil {
			t.Fatal(err)
		}
	}
	m, err := b.Bucket("online").Mirror(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	awaitEntries(t, m, "ada", "web on node-1")
	cluster.Kill("node-2")
	if len(m.Get("ada")) != 1 {
		t.Error("the copy has lost its entries with the connection")
	}
	if err := a.Bucket("online").Delete(t.Context(), "ada"); err != nil {
		t.Fatal(err)
	}
	cluster.Start("node-2")
	awaitEntries(t, m, "ada", "")
	awaitEntries(t, m, "bob", "web on node-1")
}

func TestAMirrorIsNotCreatedAfterTheEndOfItsContext(t *testing.T) {
	c := dialNode(t, clienttest.Start(t, 1), "node-1")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Bucket("online").Mirror(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestOneClientLeadsAtATime(t *testing.T) {
	cluster := clienttest.Start(t, 2)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	type event struct {
		node string
		lost error // nil: the node leads
	}
	events, results := make(chan event), make(chan error, 2)
	finish := errors.New("finished")
	next := func() event {
		select {
		case e := <-events:
			return e
		case <-ctx.Done():
			t.Fatal("nothing happened")
			return event{}
		}
	}
	lead := func(node string) {
		c := dialNode(t, cluster, node)
		go func() {
			results <- c.Lead(ctx, "billing", func(leading context.Context) error {
				events <- event{node: node}
				if node == "node-2" {
					return finish
				}
				<-leading.Done()
				events <- event{node, context.Cause(leading)}
				return nil
			})
		}()
	}
	lead("node-1")
	if got := next(); got.node != "node-1" || got.lost != nil {
		t.Fatal(got)
	}
	roles, err := dialNode(t, cluster, "node-2").Bucket("starling.leader").Mirror(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for key := range roles.Changes(ctx) { // two nodes that do not know each other yet can have the same turn
		if key == "billing" {
			break
		}
	}
	lead("node-2")
	cluster.Kill("node-1")
	for range 2 { // in any order
		if got := next(); got.node == "node-1" && !errors.Is(got.lost, client.ErrRoleLost) {
			t.Errorf("the first leader ended with %v", got.lost)
		}
	}
	if err := <-results; !errors.Is(err, finish) {
		t.Errorf("the second leader returned %v", err)
	}
	cluster.Start("node-1")
	if got := next(); got.node != "node-1" || got.lost != nil {
		t.Errorf("after the second leader had finished: %v", got)
	}
	cancel()
	if got := <-events; !errors.Is(got.lost, context.Canceled) {
		t.Errorf("the work ended with %v", got.lost)
	}
	if err := <-results; !errors.Is(err, context.Canceled) {
		t.Errorf("Lead returned %v", err)
	}
}
